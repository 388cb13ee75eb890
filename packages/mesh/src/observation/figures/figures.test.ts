import { setTimeout as sleep } from "node:timers/promises";
import { MeshError, agent, entity } from "@plexus/core";
import { startProxy } from "@plexus/testing";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { gate, metric, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import { SLOTS, SLOT_MS } from "../../base/metrics/tally.ts";
import type { Mesh } from "../../mesh.ts";

const meshes = useMeshes();
const text = { input: z.string(), output: z.string() };
const Echo = agent("echo", { capabilities: { echo: text } });
const Desk = agent("desk", {
  capabilities: { spell: { ...text, stream: z.string() }, file: { ...text, durable: true } },
});
const Case = entity("case", {
  partitions: 1,
  state: z.null(),
  initial: null,
  events: {},
  fold: {},
  commands: { note: text },
});
const echo = (input: string): string => input;
const figuresOf = async (mesh: Mesh, name: string) => (await mesh.agents.figures(name)).agents[0]!;

test("calls, failures and refusals are counted, with their times and bytes", async () => {
  const mesh = await meshes.join({ name: "shop" });
  await mesh.host(
    Echo,
    {
      async echo(input) {
        if (input === "bad") throw new MeshError("INVALID_INPUT", "no");
        if (input === "nap") await sleep(50);
        return input + input;
      },
    },
    { concurrency: 1, queue: 0 },
  );
  expect((await figuresOf(mesh, "echo")).work).toMatchObject({ count: 0, meanMs: null });
  await mesh.get(Echo).echo("abc");
  await expect(mesh.get(Echo).echo("bad")).rejects.toThrow("no");
  const both = await Promise.allSettled(["nap", "out"].map((one) => mesh.get(Echo).echo(one)));
  expect(both[1]).toMatchObject({ reason: { code: "OVERLOADED" } });

  const { work, cpu, memoryBytes, sharesProcess } = await figuresOf(mesh, "echo");
  expect(work).toMatchObject({ count: 4, errors: 2, bytesIn: 16 });
  expect(work!.maxMs).toBeGreaterThan(45);
  expect(work!.meanMs).toBeLessThan(work!.maxMs!);
  expect(work!.meanMs).toBeGreaterThan(work!.maxMs! / 3); // the refusal does not flatter it
  expect([cpu! > 0, memoryBytes! > 1e7, sharesProcess]).toEqual([true, true, false]);
});

test("pairs name the agent that sends, also among agents of one process", async () => {
  const [host, shop] = [await meshes.join(), await meshes.join({ name: "shop" })];
  await host.host(Echo, { echo });
  await host.host(Case, { note: (input) => host.get(Echo).echo(input) });
  await host.host(Desk, {
    async *spell(input) {
      yield* await host.get(Echo).echo(input);
      return "";
    },
    async file(input, { attempt }) {
      if (attempt === 1) throw new MeshError("AGENT_FAILED", "again", { retryable: true });
      return (await host.get(Case, "a").note.send(input)).result();
    },
  });
  await shop.agents.waitFor(Desk);
  await Array.fromAsync(shop.get(Desk).spell.stream("abc"));
  await (await shop.submit(Desk, "file", "abc")).result();
  await expect
    .poll(async () => (await figuresOf(shop, "desk")).capabilities)
    .toMatchObject([
      { capability: "file", kind: "task", count: 2, errors: 1, bytesIn: 8, bytesOut: 4 },
      { capability: "spell", kind: "call", count: 1, errors: 0, bytesIn: 4, bytesOut: 7 },
    ]);
  const { pairs, agents } = await shop.agents.figures();
  expect(
    pairs.map((one) => `${one.fromKind} ${one.from} > ${one.to}: ${one.count} ${one.kind}`),
  ).toEqual([
    "agent desk > case: 1 command",
    "process shop > desk: 1 call",
    "process shop > desk: 1 task",
    "agent case > echo: 1 call",
    "agent desk > echo: 1 call",
  ]);
  expect(agents.map(({ sharesProcess }) => sharesProcess)).toEqual([true, true, true]);
});

test("a slow command counts once, although its caller repeats it", async () => {
  const mesh = await meshes.join();
  const done = gate();
  const { info } = await mesh.host(Case, { note: (input) => done.opened.then(() => input) });
  const noted = mesh.get(Case, "a").note("abc");
  await expect.poll(async () => (await mesh.agents.inspect(info.instance)).running).toBe(1);
  const sent = await metric(mesh, "plexus_frame_envelopes_total");
  await expect.poll(() => metric(mesh, "plexus_frame_envelopes_total")).toBeGreaterThan(sent + 2);
  expect((await figuresOf(mesh, "case")).running).toBe(1);
  done.open();
  await noted;
  expect((await figuresOf(mesh, "case")).work).toMatchObject({ count: 1, bytesOut: 4 });
});

test("a quick command runs and counts once, although its answer is late and its caller repeats it", async () => {
  await using proxy = await startProxy({ target: meshes.broker.url });
  await using caller = await meshes.join({ servers: proxy.url });
  const mesh = await meshes.join();
  const notes: string[] = [];
  await mesh.host(Case, { note: (input) => (notes.push(input), input) });
  await caller.get(Case, "a").note("first");
  proxy.hold("toClient");
  const sent = await metric(caller, "plexus_frame_envelopes_total");
  const noted = caller.get(Case, "a").note("late");
  await expect.poll(() => metric(caller, "plexus_frame_envelopes_total")).toBeGreaterThan(sent + 2);
  await proxy.heal();
  await noted;
  await caller.get(Case, "a").note("last");
  expect(notes).toEqual(["first", "late", "last"]);
  expect((await figuresOf(mesh, "case")).work).toMatchObject({ count: 3 });
});

test("the delay shows a slow network, and a silent process is unknown", async () => {
  await using proxy = await startProxy({ target: meshes.broker.url });
  await using far = await meshes.join({ servers: proxy.url });
  const near = await meshes.join();
  await far.host(Echo, { echo });
  await near.agents.waitFor(Echo);
  proxy.delay(60);
  await near.get(Echo).echo("abc");
  expect((await near.agents.figures()).pairs[0]!.meanDelayMs).toBeGreaterThan(50);
  expect((await near.agents.figures(Echo, { timeout: 1 })).agents).toMatchObject([
    { work: null, cpu: null, running: null, instances: [{ unknown: "no answer" }] },
  ]);
  proxy.delay(0);
});

test("work leaves the last minute and stays in the lifetime; a process counts once", async () => {
  const mesh = await meshes.join();
  vi.useFakeTimers({ toFake: ["setInterval"] });
  onTestFinished(() => void vi.useRealTimers());
  await Promise.all(upTo(25).map(() => mesh.host(Echo, { echo })));
  await Promise.all(upTo(50).map(() => mesh.get(Echo).echo("abc")));
  vi.advanceTimersByTime(SLOTS * SLOT_MS);
  const { work, instances, memoryBytes } = await figuresOf(mesh, "echo");
  expect([work!.count, instances.filter((one) => one.work).length]).toEqual([50, 25]);
  expect(instances.map((one) => one.memoryBytes)).toContain(memoryBytes);
  vi.advanceTimersByTime(SLOT_MS);
  expect((await figuresOf(mesh, "echo")).work).toMatchObject({ count: 0, maxMs: null });
  const { agents } = await mesh.agents.figures(Echo, { period: "lifetime" });
  expect(agents[0]!.work).toMatchObject({ count: 50, maxMs: work!.maxMs });
  await expect(mesh.agents.figures(Echo, { period: "day" as never })).rejects.toThrow('not "day"');
});
