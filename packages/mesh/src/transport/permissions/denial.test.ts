import { role, withRight } from "@plexus/core";
import { expect, test } from "vitest";
import { beyondRole, outdatedRights } from "./denial.ts";

const denial = { operation: "publish", subject: "$JS.API.CONSUMER.RESET.plexus-evt-a.b" } as const;

test.each([
  [false, "run plexus auth push"],
  [true, "plexus auth permissions ops"],
])(
  "outdated permissions name the command that renews them (external: %s)",
  async (external, command) => {
    const refusal = beyondRole(denial, { name: "ops", mesh: "plexus", external });
    const [grant] = role("ops", { operates: ["halt"] }).grants;
    const renamed = Promise.reject(refusal)
      .catch(outdatedRights)
      .catch((error: Error) => withRight(error, grant!).message);
    expect(await renamed).toContain(command);
  },
);
