import { Command, END, START, StateGraph, hostGraph, reduced, remoteGraph } from "@plexus/workflow";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { plexus } from "../support/cli.ts";
import { silent, useMeshes } from "../support/mesh.ts";
import { sized } from "../support/size.ts";

const meshes = useMeshes();
const PATIENT = { timeout: 30_000, interval: 200 };

async function watchedMesh() {
  const warnings: string[] = [];
  const warn = (_: unknown, text?: string): void => void warnings.push(text ?? "");
  const log = { ...silent, warn, child: () => log };
  const about = (text: string): string[] => warnings.filter((one) => one.includes(text));
  return { mesh: await meshes.join({ log }), about };
}

/** Asks in `triage` if the ticket is urgent, and in `reply` otherwise. */
const tickets = (version: string, triage: string) =>
  new StateGraph({ urgent: z.boolean() }, { name: "tickets", version })
    .addNode(triage, ({ urgent }, ctx) => void (urgent && ctx.interrupt("Wake the engineer?")))
    .addNode("reply", (_, ctx) => void ctx.interrupt("Send the reply?"))
    .addEdge(START, triage)
    .addEdge(triage, "reply")
    .addEdge("reply", END)
    .compile();

async function doctor() {
  const args = ["doctor", "--json", "--server", meshes.broker.url, "--mesh", meshes.name];
  const { stdout } = await plexus(args);
  const { checks } = JSON.parse(stdout) as { checks: { check: string; detail: string }[] };
  return checks.filter(({ check }) => check === "waiting runs");
}

test("a new host and the doctor name the runs that cannot continue, until they are ended", async () => {
  const caller = await meshes.join();
  const runs = remoteGraph(caller, "tickets");
  const old = await hostGraph(await meshes.join(), tickets("1.0.0", "triage"));
  for (const thread of ["fire", "flood", "over"]) await runs.invoke({ urgent: true }, { thread });
  await runs.invoke({ urgent: false }, { thread: "typo" });
  await runs.cancel("over");

  // While the old host still lives, and whoever owns the threads.
  const { mesh, about } = await watchedMesh();
  await hostGraph(mesh, tickets("2.0.0", "sort"));
  await vi.waitFor(() => expect(about("cannot continue")).toHaveLength(1), PATIENT);
  expect(about("cannot continue")[0]).toMatch(
    /2 of 3 waiting runs: (fire, flood|flood, fire) \(version 1.0.0: node triage is due and gone\)/,
  );
  await vi.waitFor(async () => {
    const found = (await runs.checkRuns()).map(({ version, stuck }) => `${version}: ${stuck}`);
    expect(found.toSorted()).toEqual(["1.0.0: 0", "2.0.0: 2"]);
  }, PATIENT);

  await old.drain();
  expect(await doctor()).toMatchObject([
    { status: "warn", detail: expect.stringContaining("flood") },
  ]);
  const [question] = (await caller.questions.list({ thread: "fire" })).questions;
  await caller.questions.withdraw(question!.id);
  await runs.invoke({ urgent: false }, { thread: "flood", busy: "interrupt" });
  const { questions } = await caller.questions.list();
  expect(questions.map(({ thread }) => thread!).toSorted()).toEqual(["flood", "typo"]);
  // The run whose question was withdrawn ends in the background.
  await expect
    .poll(doctor, PATIENT)
    .toMatchObject([{ status: "ok", detail: expect.stringContaining("(2)") }]);
});

test("a check counts all such runs, names twenty, and says when its time was too short", async () => {
  const mesh = await meshes.join();
  const runs = remoteGraph(mesh, "tickets");
  const old = await hostGraph(mesh, tickets("1.0.0", "triage"));
  const count = sized(70, 150); // sixteen are read at a time
  await Promise.all(Array.from({ length: count }, () => runs.invoke({ urgent: true })));
  await old.drain();
  await hostGraph(await meshes.join(), tickets("2.0.0", "sort"));
  const [whole] = await runs.checkRuns({ within: "20s" });
  expect(whole).toMatchObject({ checked: count, stuck: count, complete: true });
  expect(whole!.runs).toHaveLength(20);
  const [part] = await runs.checkRuns({ within: 1 });
  expect(part!.complete).toBe(false);
  expect(part!.checked).toBeLessThan(count);
});

const Job = z.object({ table: z.string() });
const CarefulJob = Job.extend({ dryRun: z.boolean().optional() });

test.each([
  ["its input", (job: z.ZodObject) => ({ input: z.object({ jobs: z.array(job) }) })],
  ["a channel", () => ({})],
])("an old host does not silently drop a new field of %s", async (_, options) => {
  let purged = 0;
  const purge = (job: z.ZodObject) =>
    new StateGraph({ jobs: z.array(job) }, { name: "purge", ...options(job) })
      .addNode("purge", () => void purged++)
      .addEdge(START, "purge")
      .addEdge("purge", END)
      .compile();
  const { mesh, about } = await watchedMesh();
  await hostGraph(mesh, purge(Job));
  const newer = remoteGraph(mesh, purge(CarefulJob));
  const careful = { jobs: [{ table: "users", dryRun: true }] };
  const refusal = { code: "INVALID_INPUT", details: { fields: ["jobs.*.dryRun"] } };
  await expect(newer.invoke(careful)).rejects.toMatchObject(refusal);
  await expect(newer.updateState("t", careful)).rejects.toMatchObject(refusal);
  expect(purged).toBe(0);

  // What no version knows, and what a caller without the graph sends, is taken as it always was.
  await newer.invoke({ jobs: [{ table: "logs", note: "old" }] });
  await remoteGraph(mesh, "purge").invoke(careful);
  expect(purged).toBe(2);
  expect(about("ignores it")).toEqual([
    expect.stringContaining("jobs.*.note"),
    expect.stringContaining("jobs.*.dryRun"),
  ]);
});

const askingTwice = (channels: Record<string, z.ZodType>) =>
  new StateGraph(channels, { name: "tickets" })
    .addNode("triage", (_, ctx) => void ctx.interrupt("Wake the engineer?"))
    .addNode("reply", (_, ctx) => void ctx.interrupt("Send the reply?"))
    .addEdge(START, "triage")
    .addEdge("triage", "reply")
    .addEdge("reply", END)
    .compile();

test("a run keeps its new fields through a rollback of its hosts", async () => {
  const { urgent, team } = { urgent: z.boolean(), team: z.string().optional() };
  const mesh = await meshes.join();
  const outputs: unknown[] = [];
  const yes = new Command({ resume: true });
  for (const [channels, input] of [
    [
      { urgent, team },
      { urgent: true, team: "storage" },
    ],
    [{ urgent }, yes],
    [{ urgent, team }, yes],
  ] as const) {
    await using _ = await hostGraph(mesh, askingTwice(channels));
    outputs.push((await remoteGraph(mesh, "tickets").invoke(input, { thread: "t" })).output);
  }
  const whole = { urgent: true, team: "storage" };
  expect(outputs).toEqual([whole, { urgent: true }, whole]);
});

test("a rollback that removes a reducer continues a working run, but not one that the reducer has failed", async () => {
  const [working, drains] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const shipped: string[] = [];
  const version = (channels: {}, weigh: (thread: string) => Promise<object>) =>
    new StateGraph(channels, { name: "scales" })
      .addNode("weigh", (_, ctx) => weigh(ctx.thread))
      .addNode("ship", async (_, ctx) => {
        if (!("heaviest" in channels)) return void shipped.push(ctx.thread);
        working.resolve();
        return drains.promise;
      })
      .addEdge(START, "weigh")
      .addEdge("weigh", "ship")
      .addEdge("ship", END)
      .compile();
  const heaviest = reduced(z.number(), {
    initial: () => 0,
    reducer: (most, next) => Math.max(most, z.number().positive().parse(next)),
  });
  const runs = remoteGraph(await meshes.join(), "scales");
  const newer = await hostGraph(
    await meshes.join(),
    version({ heaviest }, async (thread) => ({ heaviest: thread === "failed" ? -1 : 5 })),
    {
      drainTimeout: 100,
    },
  );
  await expect(runs.invoke({}, { thread: "failed" })).rejects.toThrow("reducer");
  runs.invoke({}, { thread: "working" }).catch(() => undefined);
  await working.promise;
  await hostGraph(
    await meshes.join(),
    version({}, async () => ({})),
  );
  await newer.drain();
  drains.resolve();
  await vi.waitFor(() => expect(shipped).toEqual(["working"]), PATIENT);
  await expect(runs.signal("failed", "go", 1)).rejects.toMatchObject({ code: "GRAPH_CHANGED" });
});
