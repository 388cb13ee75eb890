import { connect } from "@plexus/mesh";
import { expect, test } from "vitest";
import { startService } from "../features/forward/service.ts";
import { silent } from "../support/mesh.ts";
import * as contracts from "./programs/forwarder-contracts.ts";
import { openSecuredStore } from "./support/fixtures.ts";
import type { OldRelease } from "./support/old-release.ts";
import { startHost } from "./support/processes.ts";

const contractsOf = (old: OldRelease) => old.module<typeof contracts>("forwarder-contracts");

/** A service that calls the vault, and then fails unless it is mended. */
async function service(isMended: boolean): Promise<string> {
  const { url } = await startService(async ({ host, input }) => {
    const answer = await host("/calls", { agent: "vault", capability: "open", input });
    if (!isMended) throw new Error("bug");
    return answer;
  });
  return url;
}

test.for(["0.9.0", "0.10.0"] as const)(
  "a call of a confidential agent that %s has forwarded is not repeated",
  async (release) => {
    const place = await openSecuredStore(
      release,
      "forwarded-call",
      (old) => {
        const { Desk, Vault } = contractsOf(old);
        return [
          old.core.role("vault", { hosts: [Vault] }),
          old.core.role("desk", { hosts: [Desk], calls: [Vault] }),
        ];
      },
      async (old, { creds }) => {
        const { Desk, Vault } = contractsOf(old);
        const admin = await old.join({ creds: creds("admin") });
        await admin.host(Vault, { open: (text) => `${text} by old` });
        await old.host("forwarder", creds("desk"), await service(false));
        const task = await admin.submit(Desk, "work", "safe");
        await expect(task.result()).rejects.toThrow("bug");
        await admin.close();
        return task.id;
      },
    );
    const options = { servers: place.broker.url, http: false, log: silent } as const;
    await using admin = await connect({ ...options, creds: place.creds("admin") });
    await admin.host(contracts.Vault, { open: (text) => `${text} by new` });
    await startHost(place, "forwarder", place.creds("desk"), await service(true));
    expect(await (await admin.tasks.deadLetters.retry(place.notes)).result()).toBe("safe by old");
  },
);
