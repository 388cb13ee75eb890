import { agent } from "@plexus/core";
import { Command, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../support/mesh.ts";
import { start } from "./processes.ts";
import { hostBilling } from "./programs/billing.ts";
import { SECOND_RELEASE, FIFTH_RELEASE, hasRelease } from "./released-build.ts";

const meshes = useMeshes();
const Till = agent("till", {
  capabilities: { bill: { input: z.void(), output: z.array(z.string()), durable: true } },
});

test.skipIf(!hasRelease).each([
  ["released", "current"],
  [SECOND_RELEASE, "current"],
  ["current", FIFTH_RELEASE],
] as const)(
  "a run and a task in the middle of parallel effects go from the %s build to the %s one, and repeat none",
  async (from, to) => {
    const names = from === "released" ? "numbered" : "equal";
    await using before = start(meshes, from, "midway", "one", names, "hangs");
    await before.waitForLine("ready");
    const mesh = await meshes.join();
    const runs = remoteGraph(mesh, "billing");
    const answer = (resume: boolean) => runs.invoke(new Command({ resume }), { thread: "t" });
    await runs.invoke({}, { thread: "t" });
    expect((await answer(true)).interrupts).toMatchObject([{ value: "Charge bob?" }]);
    const task = await mesh.submit(Till, "bill", undefined);
    await expect
      .poll(() => mesh.tasks.effects(task.id, "till"), { timeout: 20_000 })
      .toHaveLength(3);
    await before.kill("SIGKILL");

    await using after = new AsyncDisposableStack();
    if (to === "current") await hostBilling(await meshes.join({ name: "two" }), "two", [names]);
    else await after.use(start(meshes, to, "midway", "two", names)).waitForLine("ready");
    expect(await task.result({ timeout: "60s" })).toEqual([
      "look up by one",
      "charge ada by one",
      "look up#2 by one",
      "charge bob by two",
    ]);
    expect((await answer(false)).output).toHaveProperty("done", [
      "mail by one",
      "mail#2 by one",
      "look up ada by one",
      "charge ada by one",
      "look up bob by one",
      "mail#3 by two",
    ]);
  },
  120_000,
);
