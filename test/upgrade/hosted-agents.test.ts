import type { Mesh } from "@plexus/mesh";
import type { NodeProcess } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { resultsIn, steps } from "../interop/frameworks/steps.ts";
import { useMeshes } from "../support/mesh.ts";
import { useModels } from "../support/models.ts";
import { openStore } from "./support/fixtures.ts";
import { startHost } from "./support/processes.ts";
import type { OldRelease } from "./support/old-release.ts";
import type { Release } from "./support/releases.ts";

const meshes = useMeshes();
const models = useModels();
const run = { input: z.string(), output: z.string(), durable: true } as const;
const LOOPS = ["ai-sdk", "openai-agents", "mastra"];
const linesOf = (job: string, ...names: string[]) => names.map((name) => `${job} ${name}`);

const openIn = async (mesh: Mesh) => (await mesh.questions.list({ state: "open" })).questions;

/** A model whose agents pack, and then ship and bill. If it `stalls`, those that are midway get no second answer. */
async function shipper(stalls: boolean) {
  const server = await models.server();
  server.always((request) => {
    const job = /Job ([\w-]+)/.exec(JSON.stringify(request.body))![1]!;
    const call = (name: string) => ({ name, id: name, input: { job } });
    const results = resultsIn(request);
    const isMidway = job.endsWith("midway");
    if (stalls && isMidway && results.length === 1) return { kind: "stall" };
    const script = [[call("pack")], isMidway ? [call("bill")] : [call("ship"), call("bill")]];
    return steps(request, script, results.toSorted().join().replaceAll('"', ""));
  });
  return server;
}

async function submitTo(old: OldRelease, mesh: Mesh, name: string, input: string) {
  return (await mesh.submit(old.core.agent(name, { capabilities: { run } }), "run", input)).id;
}

const resultsOf = (mesh: Mesh, ids: string[]) =>
  Promise.all(ids.map((id) => mesh.tasks.get(id).result({ timeout: "2m" }) as Promise<string>));

test.each(["0.3.0", "0.9.0", "0.10.0"] as const)(
  "agents of other frameworks that wait for approval or for their model under %s go on, and repeat no tool",
  async (release) => {
    const left = await openStore(meshes, release, "frameworks", async (old) => {
      const server = await shipper(true);
      const host = await old.host("framework-host", server.url);
      const mesh = await old.join();
      const submit = (name: string, job = name) => submitTo(old, mesh, name, `Job ${job}`);
      const waiting = await Promise.all([...LOOPS, "langgraph"].map((name) => submit(name)));
      await expect.poll(() => openIn(mesh), { timeout: 120_000, interval: 200 }).toHaveLength(4);
      const midway = await Promise.all(LOOPS.map((name) => submit(name, `${name}-midway`)));
      await expect.poll(() => server.count, { timeout: 60_000 }).toBe(3 * 2 + 3 * 2);
      return { ids: [...waiting, ...midway], done: await doneBy(host) };
    });

    const server = await shipper(false);
    const after = await startHost(meshes, "framework-host", server.url);
    const mesh = await meshes.join();
    for (const { id } of await openIn(mesh)) await mesh.questions.answer(id, "yes");
    const results = await resultsOf(mesh, left.ids);

    const whole = LOOPS.map((name) => linesOf(name, "bill", "pack", "ship"));
    const short = LOOPS.map((name) => linesOf(`${name}-midway`, "bill", "pack"));
    // 0.3.0 restores no context, and records one only where a run waits.
    const known = results.map((text, at) =>
      release === "0.3.0" && at > 3 ? text.replaceAll(" without its context", "") : text,
    );
    expect(known).toEqual([...whole, ["yes"], ...short].map(String));
    const done = [...left.done, ...(await doneBy(after))];
    expect(done.toSorted()).toEqual([...whole, ...short, "langgraph pack"].flat().toSorted());
    expect(server.count).toBe(3 * 1 + 3 * 2);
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

/** A model that makes the calls of each job, and gives no last answer to the jobs in `stalling`. */
async function packer(stalling: string[] = []) {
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
  return { server, stalls };
}

/** Leaves each plan open on a host that dies while the model's last answers to `stalling` are due. */
async function upgrade(release: Release, name: string, plans: string[], stalling: string[]) {
  const left = await openStore(meshes, release, name, async (old) => {
    const { server, stalls } = await packer(stalling);
    const host = await old.host("team-host", server.url);
    const mesh = await old.join();
    const ids = await Promise.all(plans.map((plan) => submitTo(old, mesh, "team", plan)));
    await expect.poll(() => stalls.size, { timeout: 60_000 }).toBe(0);
    return { ids, done: await doneBy(host) };
  });
  const { server } = await packer();
  const host = await startHost(meshes, "team-host", server.url);
  return { ...left, server, host, mesh: await meshes.join() };
}

/** Kills a host, and returns what its tools have done. */
async function doneBy(host: NodeProcess): Promise<string[]> {
  await host.kill("SIGKILL");
  const lines = await Array.fromAsync(host.lines());
  return lines.flatMap((line) => /^did (.*)/.exec(line)?.[1] ?? []).toSorted();
}

test("agents in a row, sub-agents of parallel tools and an agent whose tool has failed go on after 0.9.0, and repeat nothing", async () => {
  const plans = ["row first second", "row boss", "flaky again"];
  const stalling = ["second", "left", "right", "again"];
  const { server, host, mesh, ids, done } = await upgrade("0.9.0", "teams", plans, stalling);
  expect(done).toEqual(["books", "chairs", "cups", "fail", "lamps", "tables", "vases"]);
  expect(await resultsOf(mesh, ids)).toEqual(["cups,books,lamps", "chairs,tables", "vases"]);
  expect(await doneBy(host)).toEqual([]);
  expect(server.count).toBe(stalling.length + 1); // and the boss's last answer
}, 400_000);

test("parallel agents that 0.9.0 has begun are a dead letter, and repeat nothing", async () => {
  const [plans, jobs] = [["parallel east west"], ["east", "west"]];
  const { server, host, mesh, ids } = await upgrade("0.9.0", "parallel-agents", plans, jobs);
  await expect(resultsOf(mesh, ids)).rejects.toMatchObject({ code: "DOUBTFUL_EFFECT" });
  expect([await doneBy(host), server.count]).toEqual([[], 0]);
}, 400_000);
