import { agent } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { gate, upTo, useMeshes } from "../support/mesh.ts";
import { outcome, start } from "./processes.ts";
import { Texts } from "./programs/contracts.ts";
import { SECOND_RELEASE, hasRelease } from "./released-build.ts";

const meshes = useMeshes();
const text = { input: z.string(), output: z.string() };
const Scanner = agent("scanner", { capabilities: { scan: { ...text, durable: true } } });
const Ask = agent("ask", { capabilities: { result: text } });
const large = "x".repeat(1_200_000);
const patient = { timeout: 30_000 };

test.skipIf(!hasRelease)(
  "a process of the second release gets no task with a large value, and is told why it cannot read a large result",
  async () => {
    const [mesh, leaving] = [await meshes.join(), await meshes.join()];
    const [begun, mixed] = [gate(), gate()];
    let [paid, executions] = [0, 0];
    const read = async () => (paid++, begun.open(), await mixed.opened, large);
    const hosted = await leaving.host(
      Scanner,
      {
        async scan(_, context) {
          executions++;
          await context.effect("read", read);
          return new Promise<never>(() => undefined);
        },
      },
      { drainTimeout: 1 },
    );
    const midway = await mesh.submit(Scanner, "scan", "");
    await begun.opened;
    await using old = start(meshes, SECOND_RELEASE, "scanner");
    await old.waitForLine("ready", 60_000);
    await expect.poll(() => leaving.agents(Scanner), patient).toHaveLength(2);
    mixed.open();
    // It leaves the common queue while its host lives, which might be killed next.
    await expect.poll(() => executions, patient).toBe(2);
    await hosted.drain();
    await expect.poll(() => mesh.agents(Scanner), patient).toHaveLength(1);

    const waiting = await mesh.submit(Scanner, "scan", large);
    expect(await (await mesh.submit(Scanner, "scan", "small")).result()).toBe("old 0");
    for (const task of [midway, waiting]) {
      const { state, waitsFor } = await task.status();
      expect([state, waitsFor?.message]).toEqual(["submitted", expect.stringMatching(/earlier/)]);
    }
    await mesh.host(Scanner, {
      scan: async (input, context) => input || context.effect("read", read),
    });
    for (const task of [midway, waiting]) expect((await task.result()) === large).toBe(true);
    expect([paid, await mesh.tasks.deadLetters.list()]).toEqual([1, []]);
    expect(await mesh.get(Ask).result(waiting.id)).toMatch(/^MESSAGE_TOO_LARGE: .* Upgrade this/);
    process.kill(old.pid, "SIGKILL");
  },
  120_000,
);

test.skipIf(!hasRelease)(
  "a large call avoids hosts of the last release, whose processes still get MESSAGE_TOO_LARGE",
  async () => {
    await using old = start(meshes, SECOND_RELEASE, "large", "host");
    await old.waitForLine("ready", 60_000);
    const mesh = await meshes.join();
    const texts = mesh.get(Texts, { placement: "roundRobin" });
    const long = "n".repeat(2_000_000);
    await expect(texts.measure(long)).rejects.toMatchObject({ code: "MESSAGE_TOO_LARGE" });
    await expect(texts.make(long.length)).rejects.toMatchObject({ code: "MESSAGE_TOO_LARGE" });
    await mesh.host(Texts, { make: () => long, measure: () => "new" });
    await mesh.agents.waitFor(Texts, { instances: 2 });
    expect(await Promise.all(upTo(3).map(() => texts.measure(long)))).toEqual([
      "new",
      "new",
      "new",
    ]);
    await old[Symbol.asyncDispose]();
    expect(await outcome(start(meshes, SECOND_RELEASE, "large"), "told")).toBe("MESSAGE_TOO_LARGE");
  },
  120_000,
);
