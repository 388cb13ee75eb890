import { jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { Command, remoteGraph } from "@plexus/workflow";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../support/mesh.ts";
import { hostBilling } from "./programs/billing.ts";
import { openStore } from "./support/fixtures.ts";
import type { Release } from "./support/releases.ts";

const meshes = useMeshes();
const bill = { input: z.void(), output: z.array(z.string()), durable: true } as const;

/** Kills a host in the middle of a run's and a task's parallel effects, and hosts today's code. */
async function upgrade(release: Release, names: "numbered" | "equal") {
  const id = await openStore(meshes, release, "parallel-effects", async (old) => {
    await old.host("midway", "one", names, "hangs");
    const mesh = await old.join();
    const runs = old.workflow.remoteGraph(mesh, "billing");
    await runs.invoke({}, { thread: "t" });
    const answered = await runs.invoke(new old.workflow.Command({ resume: true }), { thread: "t" });
    expect(answered.interrupts).toMatchObject([{ value: "Charge bob?" }]);
    const Till = old.core.agent("till", { capabilities: { bill } });
    const task = await mesh.submit(Till, "bill", undefined);
    await using nats = await connect({ servers: old.place.broker.url });
    const { streams } = await jetstreamManager(nats);
    const effects = async () => (await streams.info(`${old.place.name}-effects`)).state.messages;
    await expect.poll(effects, { timeout: 20_000 }).toBe(3);
    return task.id;
  });
  const mesh = await meshes.join({ name: "two" });
  await hostBilling(mesh, "two", [names]);
  const answer = (resume: boolean) =>
    remoteGraph(mesh, "billing").invoke(new Command({ resume }), { thread: "t" });
  return { task: mesh.tasks.get(id), answer };
}

describe("parallel effects of an early release", { timeout: 120_000 }, () => {
  test("continue if their names differ, and none is repeated", async () => {
    const { task, answer } = await upgrade("0.1.0", "numbered");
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
    const { task } = await upgrade("0.2.0", "equal");
    await expect(task.result({ timeout: "60s" })).rejects.toMatchObject({
      code: "DOUBTFUL_EFFECT",
      details: { effect: "look up" },
    });
  });
});
