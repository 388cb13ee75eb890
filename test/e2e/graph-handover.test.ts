import { partitionOf, sleep } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import {
  END,
  START,
  StateGraph,
  append,
  graphContract,
  hostGraph,
  readRun,
  remoteGraph,
  type NodeContext,
} from "@plexus/workflow";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { fired, gate, metric, upTo, useMeshes } from "../support/mesh.ts";
import { joinExposed, ownsAtLeast } from "../support/moving-work.ts";
import { sized } from "../support/size.ts";
import { scaled } from "../support/time.ts";

const meshes = useMeshes();
const Essays = graphContract("essays");
const ALL = Essays.partitions;
const POLL_MS = 250;
const THREADS = upTo(24).map((n) => `essay-${n}`);

/** The node `draft` does what the test says; `polish` tells who has executed it. */
function essays(
  host: string,
  draft: (context: NodeContext) => Promise<string>,
  forgettable = false,
) {
  return new StateGraph({ log: append(z.string()) }, { name: "essays", forgettable })
    .addNode("draft", async (_, context) => ({ log: [await draft(context)] }))
    .addNode(
      "polish",
      (_, context) => (context.token("polished"), { log: [`polished by ${host}`] }),
    )
    .addEdge(START, "draft")
    .addEdge("draft", "polish")
    .addEdge("polish", END)
    .compile();
}

/** Paid calls that end when the test lets them. */
function provider(padding = 0) {
  const answers = gate();
  const calls: { host: string; thread: string; signal: AbortSignal }[] = [];
  const call = async (host: string, { thread, signal }: NodeContext): Promise<string> => {
    calls.push({ host, thread, signal });
    await Promise.race([answers.opened, fired(signal)]);
    signal.throwIfAborted();
    return `drafted by ${host}`.padEnd(padding);
  };
  const begun = (count: number) => expect.poll(() => calls.length).toBe(count);
  const paying = (host: string, forgettable = false) =>
    essays(host, (context) => context.effect("model", () => call(host, context)), forgettable);
  return { answers, calls, call, begun, paying };
}

const idle = essays("nobody", async () => "");
const invokeAll = (caller: Mesh, threads = THREADS) =>
  Promise.all(threads.map((thread) => remoteGraph(caller, idle).invoke({}, { thread })));
const repeats = (mesh: Mesh, labels = {}) => metric(mesh, "plexus_repeats_total", labels);
const stepsOf = async (mesh: Mesh, thread: string) =>
  (await readRun(mesh.threads(Essays), thread)).steps;

describe("an owner whose lease has lapsed", () => {
  test("keeps its effects through an outage, and begins no other one meanwhile", async () => {
    const host = await joinExposed(meshes, "a");
    const [first, later] = [gate(), gate()];
    const made: string[] = [];
    const graph = essays("a", async (context) => {
      const paid = (name: string) => context.effect(name, () => void made.push(name));
      await context.effect("model", () => (made.push("model"), first.opened));
      await later.opened;
      await paid("tool");
      return String(context.signal.aborted);
    });
    await hostGraph(host.mesh, graph, { lease: scaled(500) });
    const running = invokeAll(await meshes.join(), ["one"]);
    await expect.poll(() => made).toEqual(["model"]);
    await host.proxy.cut();
    await sleep(scaled(1_500));
    first.open();
    await sleep(scaled(200));
    await host.proxy.heal();
    await expect.poll(async () => (await stepsOf(host.mesh, "one"))[0]?.to).toBeGreaterThan(2);
    await host.proxy.cut();
    await sleep(scaled(1_000));
    later.open();
    await sleep(scaled(500));
    expect(made).toEqual(["model"]);
    await host.proxy.heal();
    expect((await running)[0]!.output.log).toEqual(["false", "polished by a"]);
    expect(made).toEqual(["model", "tool"]);
    expect(await repeats(host.mesh)).toBe(0);
  });

  test.for(sized([true], [false, true]))(
    "finishes its steps for the host that has taken its partitions (forgettable: %s)",
    async (forgettable) => {
      const { answers, calls, begun, paying } = provider();
      const [late, other] = [await joinExposed(meshes, "a"), await meshes.join()];
      await hostGraph(late.mesh, paying("a", forgettable), { lease: scaled(3_000) });
      const running = invokeAll(await meshes.join());
      await begun(THREADS.length);
      late.proxy.hold();
      await hostGraph(other, paying("b", forgettable), { lease: scaled(3_000) });
      await ownsAtLeast(other, Essays, ALL / 4, POLL_MS);
      await late.proxy.heal();
      await sleep(scaled(500));
      answers.open();
      const logs = (await running).map(({ output }) => output.log);
      expect(new Set(logs.map(([draft]) => draft))).toEqual(new Set(["drafted by a"]));
      expect(logs.map(([, polish]) => polish)).toContain("polished by b");
      expect(calls).toHaveLength(THREADS.length);
      expect(await repeats(other)).toBe(0);
    },
  );
});

async function takenOver(forgettable = false, padding = 0) {
  const [slow, never] = [provider(padding), provider()];
  const [lost, heir] = [await joinExposed(meshes, "a"), await joinExposed(meshes, "b")];
  await hostGraph(lost.mesh, slow.paying("a", forgettable), { lease: scaled(1_000) });
  const caller = await meshes.join();
  const running = invokeAll(caller, ["one"]);
  await slow.begun(1);
  await lost.proxy.cut();
  await hostGraph(heir.mesh, never.paying("b", forgettable), { lease: scaled(1_000) });
  await never.begun(1);
  return { slow, never, lost, heir, caller, running };
}

describe("a host that is taken for lost", () => {
  test.for([false, true])(
    "has its effect repeated visibly, and its result counts if it is the first (forgettable: %s)",
    async (forgettable) => {
      const size = forgettable ? 1_500_000 : 12; // the large one is offered in parts
      const { slow, never, lost, heir, running } = await takenOver(forgettable, size);
      expect(await repeats(heir.mesh, { kind: "effect", cause: "host_lost" })).toBe(1);
      expect(heir.warnings).toContainEqual(
        expect.stringMatching(/^effect model .* executed again/),
      );
      await lost.proxy.heal();
      await sleep(scaled(1_000));
      expect(slow.calls[0]!.signal.aborted).toBe(false);
      slow.answers.open();
      const [draft] = (await running)[0]!.output.log;
      expect([draft!.trimEnd(), draft!.length]).toEqual(["drafted by a", size]);
      const steps = await stepsOf(heir.mesh, "one");
      expect(steps.map((step) => step.repeats)).toEqual([["host_lost"], undefined]);
      never.answers.open();
    },
  );

  test("is aborted, and changes nothing, if the run has ended without it", async () => {
    const { slow, never, lost, caller, running } = await takenOver();
    never.answers.open();
    const [{ output }] = (await running) as [Awaited<typeof running>[0]];
    await lost.proxy.heal();
    expect(await fired(slow.calls[0]!.signal)).toMatchObject({ code: "FENCED" });
    expect((await remoteGraph(caller, idle).getState("one")).values).toEqual(output);
    expect(output.log).toEqual(["drafted by b", "polished by b"]);
  });
});

/** Nodes without effects run at `a`, and `b` has taken half of the partitions. */
async function scaledOut(threads: readonly string[]) {
  const paid = provider();
  const graph = (host: string) =>
    essays(host, async (context) => {
      context.token("dra");
      const text = await paid.call(host, context);
      context.token("ft");
      return text;
    });
  const [a, b, caller] = [await meshes.join(), await meshes.join(), await meshes.join()];
  await hostGraph(a, graph("a"));
  const remote = remoteGraph(caller, idle);
  const streams = threads.map((thread) => remote.stream({}, { thread, mode: "tokens" }));
  await paid.begun(threads.length);
  const second = await hostGraph(b, graph("b"));
  await ownsAtLeast(b, Essays, ALL / 2, POLL_MS);
  const shards = await b.agents.shards(Essays.name);
  const hasMoved = (thread: string) =>
    shards.some(
      ({ partition, owner }) =>
        partition === partitionOf(thread, ALL) && owner?.startsWith(b.client),
    );
  return { ...paid, a, b, second, remote, streams, hasMoved };
}

describe("a host that joins", () => {
  test("takes new runs at once, and running ones behind their step, with no piece of a stream lost", async () => {
    const { answers, calls, begun, b, remote, streams, hasMoved } = await scaledOut(THREADS);
    const fresh = upTo(200)
      .map((n) => `fresh-${n}`)
      .find(hasMoved)!;
    const begunThere = remote.invoke({}, { thread: fresh });
    await begun(THREADS.length + 1);
    expect(calls.at(-1)!.host).toBe("b");
    answers.open();
    for (const [index, stream] of streams.entries()) {
      const pieces = (await Array.fromAsync(stream)).map(({ text }) => text);
      expect(pieces).toEqual(["dra", "ft", "polished"]);
      const polisher = hasMoved(THREADS[index]!) ? "b" : "a";
      expect((await stream.result).output.log).toEqual(["drafted by a", `polished by ${polisher}`]);
    }
    await begunThere;
    expect(calls).toHaveLength(THREADS.length + 1);
    expect(await repeats(b)).toBe(0);
  });

  test("leaves a running thread busy and cancelable, also when it moves a second time", async () => {
    const { answers, calls, second, remote, streams, hasMoved } = await scaledOut(THREADS);
    const thread = THREADS.find(hasMoved)!;
    await expect(remote.invoke({}, { thread })).rejects.toMatchObject({ code: "CONFLICT" });
    expect(await remote.cancel(thread)).toBe(true);
    expect((await remote.getState(thread)).status).toBe("canceled");
    expect(calls.filter(({ signal }) => signal.aborted)).toMatchObject([{ thread }]);
    await second.drain();
    answers.open();
    const ends = await Promise.allSettled(streams.map(({ result }) => result));
    expect(ends.filter(({ status }) => status === "rejected")).toMatchObject([
      { reason: { code: "CANCELED" } },
    ]);
    expect(calls).toHaveLength(THREADS.length);
  });
});

describe("a drain", () => {
  test("lets an effect end, and leaves the next one of its node to another host", async () => {
    const { answers, call, begun } = provider();
    const graph = (host: string) =>
      essays(host, async (context) => {
        const draft = await context.effect("model", () => call(host, context));
        return `${draft}, ${await context.effect("tool", () => `sent by ${host}`)}`;
      });
    const [a, b] = [await meshes.join(), await meshes.join()];
    const first = await hostGraph(a, graph("a"), { drainTimeout: "12s" });
    const running = invokeAll(await meshes.join());
    await begun(THREADS.length);
    await hostGraph(b, graph("b"));
    const drained = first.drain();
    await ownsAtLeast(b, Essays, ALL, POLL_MS);
    await sleep(scaled(3_500)); // a quarter of the drain's time
    answers.open();
    await drained;
    for (const { output } of await running) expect(output.log[0]).toBe("drafted by a, sent by b");
    expect(await repeats(b)).toBe(0);
  });

  test("of all hosts at once keeps their results for the next one", async () => {
    const { answers, calls, begun, paying } = provider();
    const [a, b, c] = [await meshes.join(), await meshes.join(), await meshes.join()];
    const first = await hostGraph(a, paying("a"));
    const running = invokeAll(await meshes.join());
    await begun(THREADS.length);
    const second = await hostGraph(b, paying("b"));
    await ownsAtLeast(b, Essays, ALL / 2, POLL_MS);
    const drained = first.drain();
    await second.drain();
    answers.open();
    await drained;
    await a.close();
    await hostGraph(c, paying("c"));
    for (const { output } of await running) {
      expect(output.log).toEqual(["drafted by a", "polished by c"]);
    }
    expect(calls).toHaveLength(THREADS.length);
    expect(await repeats(c)).toBe(0);
  });

  test("that runs out of time names itself as the cause of the repeat", async () => {
    const [stuck, quick] = [provider(), provider()];
    quick.answers.open();
    const [a, b] = [await meshes.join(), await meshes.join()];
    const first = await hostGraph(a, stuck.paying("a"), { drainTimeout: "500ms" });
    const running = invokeAll(await meshes.join(), ["one"]);
    await stuck.begun(1);
    await first.drain();
    expect(stuck.calls[0]!.signal.aborted).toBe(true);
    await hostGraph(b, quick.paying("b"));
    await running;
    expect(await repeats(b, { kind: "effect", cause: "drain_timeout" })).toBe(1);
    expect((await stepsOf(b, "one"))[0]!.repeats).toEqual(["drain_timeout"]);
  });
});

const block = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300);

test("a saturated host begins few runs, and all of them when it has recovered", async () => {
  const { answers, calls, paying } = provider();
  const [host, caller] = [await meshes.join(), await meshes.join()];
  await hostGraph(host, paying("a"));
  answers.open();
  await invokeAll(caller, ["warm"]);
  let turns = 0;
  const hog = setInterval(() => (turns++, block()), 0);
  await expect.poll(() => turns).toBeGreaterThan(4);
  const threads = upTo(sized(120, 200)).map((n) => `crowd-${n}`);
  const running = invokeAll(caller, threads);
  await expect.poll(() => turns).toBeGreaterThan(16);
  const meanwhile = calls.length - 1;
  clearInterval(hog);
  await running;
  expect(meanwhile).toBeLessThan(50);
  expect(calls).toHaveLength(threads.length + 1);
});
