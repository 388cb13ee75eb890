import * as today from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { expect, test } from "vitest";
import { z } from "zod";
import { inTurn, upTo, useMeshes } from "../support/mesh.ts";
import { openStore } from "./support/fixtures.ts";
import { startHost } from "./support/processes.ts";

const meshes = useMeshes();
const patient = { timeout: 30_000 };
const oneByOne = (numbers: number[]) => numbers.flatMap((n) => [n, "end"]);

/** Fails each event of `failing` once, and never ends the event `hanging`. */
async function judge(core: typeof today, mesh: Mesh, failing: number[], hanging?: number) {
  const Steps = core.topic("steps", { schema: z.number(), durable: true, key: () => "one" });
  const passes = { input: z.number(), output: z.boolean(), idempotent: true } as const;
  const [steps, fails] = [[] as unknown[], new Set(failing)];
  await mesh.host(
    core.agent("judge", { capabilities: { passes } }),
    {
      async passes(n, { signal }) {
        if (fails.delete(n)) return false;
        steps.push(n);
        await today.sleep(n === hanging ? 600_000 : 10, signal);
        steps.push("end");
        return true;
      },
    },
    { drainTimeout: 1 },
  );
  return {
    steps,
    publish: (numbers: number[]) => inTurn(numbers, (n) => mesh.publish(Steps, n)),
    lagIs: (lag: object) => expect.poll(() => mesh.topics.lag(Steps), patient).toMatchObject([lag]),
    retryAll: async () => mesh.tasks.bulk("retry", await mesh.tasks.eligible("retry")),
  };
}

test("the retries that 0.9.0 has listed get their turns", async () => {
  await openStore(meshes, "0.9.0", "listed-retries", async (old) => {
    const first = await judge(old.core, await old.join(), [0, 1, 2], 99);
    await old.host("turn-listener", "continue");
    await first.publish([0, 1, 2, 99, 100]);
    await expect.poll(() => first.steps, patient).toEqual([99]);
    await first.retryAll();
    await first.lagIs({ ackPending: 4 });
  });
  const { steps } = await judge(today, await meshes.join(), []);
  await startHost(meshes, "turn-listener", "continue");
  await expect.poll(() => steps, patient).toEqual(oneByOne([99, 0, 1, 2, 100]));
});

test.for(["0.9.0", "0.10.0"] as const)(
  "a key that waits for a dead letter of %s goes on after its retry",
  async (release) => {
    await openStore(meshes, release, "waiting-key", async (old) => {
      const first = await judge(old.core, await old.join(), [0]);
      await old.host("turn-listener", "wait");
      await first.publish(upTo(12));
      await first.lagIs({ givenUp: 1, runnable: 0, pending: 11 });
    });
    const mesh = await meshes.join();
    const { steps, lagIs, retryAll } = await judge(today, mesh, [8]);
    await startHost(meshes, "turn-listener", "wait");
    await lagIs({ givenUp: 1, runnable: 0, pending: 11 });
    await retryAll();
    await lagIs({ givenUp: 1, runnable: 0, pending: 3 });
    const [letter] = await mesh.tasks.deadLetters.list();
    await mesh.tasks.deadLetters.retry(letter!.id, { input: 80 });
    await expect.poll(() => steps, patient).toEqual(oneByOne(upTo(12).with(8, 80)));
  },
);
