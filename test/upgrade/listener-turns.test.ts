import { agent, sleep, topic } from "@plexus/core";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { gate, inTurn, upTo, useMeshes } from "../support/mesh.ts";
import { start, type Build } from "./processes.ts";
import { NINTH_RELEASE, hasRelease } from "./released-build.ts";

const meshes = useMeshes();
const Steps = topic("steps", { schema: z.number(), durable: true, key: () => "one" });
const Judge = agent("judge", {
  capabilities: { passes: { input: z.number(), output: z.boolean() } },
});
const patient = { timeout: 30_000 };
const oneByOne = (numbers: number[]) => numbers.flatMap((n) => [n, "end"]);

async function host(build: Build, afterDeadLetter: string) {
  const program = start(meshes, build, "turn-listener", afterDeadLetter);
  await program.waitForLine("ready", 60_000);
  return program;
}

/** Fails each event of `failing` once, and holds event 99 until it is released. */
async function judge(...failing: number[]) {
  const [mesh, steps, release] = [await meshes.join(), [] as unknown[], gate()];
  const fails = new Set(failing);
  await mesh.host(Judge, {
    async passes(n) {
      if (fails.delete(n)) return false;
      steps.push(n);
      await (n === 99 ? release.opened : sleep(10));
      steps.push("end");
      return true;
    },
  });
  return {
    mesh,
    steps,
    release,
    publish: (numbers: number[]) => inTurn(numbers, (n) => mesh.publish(Steps, n)),
    lagIs: (lag: object) => expect.poll(() => mesh.topics.lag(Steps), patient).toMatchObject([lag]),
    retryAll: async () => mesh.tasks.bulk("retry", await mesh.tasks.eligible("retry")),
  };
}

describe.skipIf(!hasRelease).each([["an upgrade from 0.9.0", NINTH_RELEASE, "current"]] as const)(
  "in %s",
  { timeout: 120_000 },
  (_name, from, to) => {
    test("the retries that one release has listed get their turns from the other", async () => {
      const { steps, release, publish, lagIs, retryAll } = await judge(0, 1, 2);
      await using first = await host(from, "continue");
      await publish([0, 1, 2, 99, 100]);
      await expect.poll(() => steps, patient).toEqual([99]);
      await retryAll();
      await lagIs({ ackPending: 4 });
      await using _ = await host(to, "continue");
      const stopped = first.kill("SIGTERM");
      await sleep(300); // its dispatcher ends before its handler does
      release.open();
      await stopped;
      await expect.poll(() => steps, patient).toEqual(oneByOne([99, 0, 1, 2, 100]));
    });

    test("both releases share a key that waits for its dead letters", async () => {
      const { mesh, steps, publish, lagIs, retryAll } = await judge(0, 8);
      await using first = await host(from, "wait");
      await publish(upTo(12));
      await lagIs({ givenUp: 1, runnable: 0, pending: 11 });
      await using _ = await host(to, "wait");
      await retryAll();
      await lagIs({ givenUp: 1, runnable: 0, pending: 3 });
      await first.kill("SIGTERM");
      const [letter] = await mesh.tasks.deadLetters.list();
      await mesh.tasks.deadLetters.retry(letter!.id, { input: 80 });
      await expect.poll(() => steps, patient).toEqual(oneByOne(upTo(12).with(8, 80)));
    });
  },
);
