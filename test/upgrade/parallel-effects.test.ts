import { agent } from "@plexus/core";
import { Command, remoteGraph } from "@plexus/workflow";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../support/mesh.ts";
import { start, type Build } from "./processes.ts";
import { hostBilling } from "./programs/billing.ts";
import { SECOND_RELEASE, hasRelease } from "./released-build.ts";

const meshes = useMeshes();
const Till = agent("till", {
  capabilities: { bill: { input: z.void(), output: z.array(z.string()), durable: true } },
});

/** Kills a host in the middle of a run's and a task's parallel effects, and hosts today's code. */
async function upgrade(from: Build, names: "numbered" | "equal") {
  const mesh = await meshes.join();
  await using before = start(meshes, from, "midway", "one", names, "hangs");
  await before.waitForLine("ready");
  const runs = remoteGraph(mesh, "billing");
  const answer = (resume: boolean) => runs.invoke(new Command({ resume }), { thread: "t" });
  await runs.invoke({}, { thread: "t" });
  expect((await answer(true)).interrupts).toMatchObject([{ value: "Charge bob?" }]);
  const task = await mesh.submit(Till, "bill", undefined);
  await expect.poll(() => mesh.tasks.effects(task.id, "till"), { timeout: 20_000 }).toHaveLength(3);
  await before.kill("SIGKILL");
  await hostBilling(await meshes.join({ name: "two" }), "two", [names]);
  return { task, answer };
}

describe.skipIf(!hasRelease)("parallel effects of an early release", { timeout: 120_000 }, () => {
  test("continue if their names differ, and none is repeated", async () => {
    const { task, answer } = await upgrade("released", "numbered");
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
  });

  test("are a dead letter if they repeat a name", async () => {
    const { task } = await upgrade(SECOND_RELEASE, "equal");
    await expect(task.result({ timeout: "60s" })).rejects.toMatchObject({
      code: "DOUBTFUL_EFFECT",
      details: { effect: "look up" },
    });
  });
});
