import { agent } from "@plexus/core";
import type { NodeProcess } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { resultsIn, steps } from "../interop/frameworks/steps.ts";
import { useMeshes } from "../support/mesh.ts";
import { useModels } from "../support/models.ts";
import { start, type Build } from "./processes.ts";
import { NINTH_RELEASE, THIRD_RELEASE, hasRelease } from "./released-build.ts";

const meshes = useMeshes();
const models = useModels();
const run = { input: z.string(), output: z.string(), durable: true } as const;
const LOOPS = ["ai-sdk", "openai-agents", "mastra"];
const UPGRADES: [Build, Build][] = [
  [THIRD_RELEASE, "current"],
  [NINTH_RELEASE, "current"],
];
const linesOf = (job: string, ...names: string[]) => names.map((name) => `${job} ${name}`);

test.skipIf(!hasRelease).each(UPGRADES)(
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
    const mesh = await meshes.join();
    await using before = start(meshes, from, "framework-host", server.url);
    await before.waitForLine("ready", 120_000);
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
    // 0.3.0 restores no context, and records one only where a run waits.
    const known = results.map((text, at) =>
      from === THIRD_RELEASE && at > 3 ? text.replaceAll(" without its context", "") : text,
    );
    expect(known).toEqual([...whole, ["yes"], ...short].map(String));
    const printed = await Promise.all([before, after].map((host) => Array.fromAsync(host.lines())));
    const done = printed.flat().flatMap((line) => /^did (.*)/.exec(line)?.[1] ?? []);
    expect(done.toSorted()).toEqual([...whole, ...short, "langgraph pack"].flat().toSorted());
    expect(server.count).toBe(3 * 3 + 3 * 4);
  },
  400_000,
);

/** The calls with which the model begins each job. It then answers with their results. */
const CALLS: Record<string, Record<string, string[]>> = {
  first: { pack: ["cups", "books"] },
  second: { pack: ["lamps"] },
  boss: { delegate: ["left", "right"] },
  left: { pack: ["chairs"] },
  right: { pack: ["tables"] },
  again: { pack: ["vases"] },
  east: { pack: ["rugs"] },
  west: { pack: ["beds"] },
};

/** Leaves each plan open on a host that dies while the model's last answers to `stalling` are due. */
async function leaveOpen(build: Build, plans: string[], stalling: string[]) {
  const server = await models.server();
  const stalls = new Set(stalling);
  server.always((request) => {
    const job = /Job (\w+)/.exec(JSON.stringify(request.body))![1]!;
    const results = resultsIn(request);
    if (results.length > 0 && stalls.delete(job)) return { kind: "stall" };
    const calls = Object.entries(CALLS[job]!).flatMap(([name, jobs]) =>
      jobs.map((one) => ({ name, id: one, input: { job: one } })),
    );
    return steps(request, [calls], results.join().replaceAll(/["\\]/g, ""));
  });
  const mesh = await meshes.join();
  await using host = start(meshes, build, "team-host", server.url);
  await host.waitForLine("ready", 120_000);
  const Team = agent("team", { capabilities: { run } });
  const tasks = await Promise.all(plans.map((plan) => mesh.submit(Team, "run", plan)));
  await expect.poll(() => stalls.size, { timeout: 60_000 }).toBe(0);
  process.kill(host.pid, "SIGKILL");
  return { server, tasks, done: await doneBy(host) };
}

async function doneBy(host: NodeProcess): Promise<string[]> {
  const lines = await Array.fromAsync(host.lines());
  return lines.flatMap((line) => /^did (.*)/.exec(line)?.[1] ?? []).toSorted();
}

test.skipIf(!hasRelease).each<[Build, Build]>([[NINTH_RELEASE, "current"]])(
  "agents in a row, sub-agents of parallel tools and an agent whose tool has failed begin under %s, go on under %s, and repeat nothing",
  async (from, to) => {
    const plans = ["row first second", "row boss", "flaky again"];
    const stalling = ["second", "left", "right", "again"];
    const { server, tasks, done } = await leaveOpen(from, plans, stalling);
    expect(done).toEqual(["books", "chairs", "cups", "fail", "lamps", "tables", "vases"]);

    await using after = start(meshes, to, "team-host", server.url);
    const results = await Promise.all(tasks.map((task) => task.result({ timeout: "2m" })));
    process.kill(after.pid, "SIGKILL");
    expect(results).toEqual(["cups,books,lamps", "chairs,tables", "vases"]);
    expect(await doneBy(after)).toEqual([]);
    expect(server.count).toBe(6 * 2 + stalling.length);
  },
  400_000,
);

test.skipIf(!hasRelease)(
  "parallel agents that 0.9.0 has begun are a dead letter, and repeat nothing",
  async () => {
    const jobs = ["east", "west"];
    const { server, tasks } = await leaveOpen(NINTH_RELEASE, ["parallel east west"], jobs);
    await using today = start(meshes, "current", "team-host", server.url);
    await expect(tasks[0]!.result({ timeout: "2m" })).rejects.toMatchObject({
      code: "DOUBTFUL_EFFECT",
    });
    process.kill(today.pid, "SIGKILL");
    expect([await doneBy(today), server.count]).toEqual([[], 2 * 2]);
  },
  400_000,
);
