import { agent } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { resultsIn, steps } from "../interop/frameworks/steps.ts";
import { useMeshes } from "../support/mesh.ts";
import { useModels } from "../support/models.ts";
import { sized } from "../support/size.ts";
import { start, type Build } from "./processes.ts";
import { THIRD_RELEASE, FIFTH_RELEASE, hasRelease } from "./released-build.ts";

const meshes = useMeshes();
const models = useModels();
const run = { input: z.string(), output: z.string(), durable: true } as const;
const LOOPS = ["ai-sdk", "openai-agents", "mastra"];
const UPGRADE: [Build, Build] = [THIRD_RELEASE, "current"];
const linesOf = (job: string, ...names: string[]) => names.map((name) => `${job} ${name}`);

test
  .skipIf(!hasRelease)
  .each(sized<[Build, Build][]>([UPGRADE], [UPGRADE, ["current", FIFTH_RELEASE]]))(
  "agents of other frameworks that wait for approval or for their model under %s go on under %s, and repeat no tool",
  async (from, to) => {
    const server = await models.server();
    const stalled = new Set<string>();
    server.always((request) => {
      const job = /Job ([\w-]+)/.exec(JSON.stringify(request.body))![1]!;
      const call = (name: string) => ({ name, id: name, input: { job } });
      const results = resultsIn(request);
      const isMidway = job.endsWith("midway");
      if (isMidway && results.length === 1 && !stalled.has(job) && stalled.add(job))
        return { kind: "stall" };
      const script = [[call("pack")], isMidway ? [call("bill")] : [call("ship"), call("bill")]];
      return steps(request, script, results.toSorted().join().replaceAll('"', ""));
    });
    await using before = start(meshes, from, "framework-host", server.url);
    await before.waitForLine("ready", 120_000);
    const mesh = await meshes.join();
    const submit = (name: string, job = name) =>
      mesh.submit(agent(name, { capabilities: { run } }), "run", `Job ${job}`);
    const waiting = await Promise.all([...LOOPS, "langgraph"].map((name) => submit(name)));
    const open = async () => (await mesh.questions.list({ state: "open" })).questions;
    await expect.poll(open, { timeout: 120_000, interval: 200 }).toHaveLength(4);
    const midway = await Promise.all(LOOPS.map((name) => submit(name, `${name}-midway`)));
    await expect.poll(() => stalled.size, { timeout: 60_000 }).toBe(3);
    process.kill(before.pid, "SIGKILL");

    await using after = start(meshes, to, "framework-host", server.url);
    await after.waitForLine("ready", 120_000);
    for (const { id } of await open()) await mesh.questions.answer(id, "yes");
    const results = await Promise.all(
      [...waiting, ...midway].map((task) => task.result({ timeout: "2m" })),
    );
    process.kill(after.pid, "SIGKILL");

    const whole = LOOPS.map((name) => linesOf(name, "bill", "pack", "ship"));
    const short = LOOPS.map((name) => linesOf(`${name}-midway`, "bill", "pack"));
    // The release restores no context, and records one only where a run waits.
    const known = results.map((text, at) =>
      from === "current" || at > 3 ? text.replaceAll(" without its context", "") : text,
    );
    expect(known).toEqual([...whole, ["yes"], ...short].map(String));
    const printed = await Promise.all([before, after].map((host) => Array.fromAsync(host.lines())));
    const done = printed.flat().flatMap((line) => /^did (.*)/.exec(line)?.[1] ?? []);
    expect(done.toSorted()).toEqual([...whole, ...short, "langgraph pack"].flat().toSorted());
    expect(server.count).toBe(3 * 3 + 3 * 4);
  },
  400_000,
);
