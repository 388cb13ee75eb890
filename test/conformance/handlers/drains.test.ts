import { setTimeout as sleep } from "node:timers/promises";
import { topic } from "@plexus/core";
import { waitingWork, type TaskContext } from "@plexus/mesh";
import { z } from "zod";
import { expect, onTestFinished, test, vi } from "vitest";
import { keyHold, DEFAULT_LIMITS } from "../../../packages/mesh/src/base/drain-limits.ts";
import { LATE } from "../../../packages/mesh/src/observation/monitor/wait-reasons.ts";
import { fired, gate, useMeshes } from "../../support/mesh.ts";
import { warningLog } from "../../support/stored-events.ts";
import { PATIENTLY, failingKinds, type Handler, type HandlerKind } from "./kinds.ts";

const meshes = useMeshes();
const Sent = topic("sent", { schema: z.number(), durable: true });

/** Longer than a lease or a delivery lasts without heartbeats. */
const SILENCE_MS = 9_000;
/** The names under which the report lists waiting work. It omits tasks that wait for a flow key. */
const WAITING = {
  task: undefined,
  listener: "sorter.run",
  subscription: "mailer",
  command: "teller",
  follower: "diary.reader",
};

const hang: Handler = () => new Promise(() => {});
const payAndEmit: Handler = async (piece, context) => {
  await context.effect("pay", () => sleep(1_500));
  (context as TaskContext).emit(Sent, piece);
};

/** Changes the numbers of a limit until the test ends. */
function scaled<T extends object>(limit: T, values: Partial<T>): void {
  const before = { ...limit };
  Object.assign(limit, values);
  onTestFinished(() => void Object.assign(limit, before));
}

/** Drains a host whose handler has begun the first of two pieces, while another host is ready. */
async function deploy(kind: HandlerKind, old: Handler, next: Handler, drainTimeout?: number) {
  const log = warningLog();
  const [mesh, other] = [await meshes.join({ log }), await meshes.join()];
  let hasBegun = false;
  const begin: Handler = (...given) => ((hasBegun = true), old(...given));
  const host = await kind.host(mesh, begin, drainTimeout ? { drainTimeout } : {});
  for (const piece of [1, 2]) await kind.send(other, piece);
  await vi.waitUntil(() => hasBegun, PATIENTLY);
  await kind.host(other, next);
  await host[Symbol.asyncDispose]();
  return { mesh, other, warnings: log.warnings };
}

test("a drain waits for a running effect, which the next host does not repeat", async () => {
  scaled(DEFAULT_LIMITS, { workMs: 200 });
  const failures = await failingKinds(async (kind) => {
    const [paid, done] = [[] as number[], new Set<number>()];
    const handler: Handler = async (piece, context) => {
      await context.effect("pay", async () => {
        paid.push(piece);
        if (paid.length === 1) await sleep(3_000, undefined, { signal: context.signal });
      });
      await context.effect("confirm", () => void done.add(piece));
    };
    await deploy(kind, handler, handler);
    await vi.waitUntil(() => done.size === 2, PATIENTLY);
    expect(paid.toSorted((a, b) => a - b)).toEqual([1, 2]);
  });
  expect(failures).toEqual({});
});

test("a drain returns a task that emits after its last effect", async () => {
  scaled(DEFAULT_LIMITS, { workMs: 200 });
  const failures = await failingKinds(
    async (kind) => {
      const startedMs = performance.now();
      await deploy(kind, payAndEmit, payAndEmit);
      expect(performance.now() - startedMs).toBeLessThan(PATIENTLY.timeout);
    },
    ["task", "listener"],
  );
  expect(failures).toEqual({});
});

test("a drain that runs out of time logs that, and holds the key while the handler runs", async () => {
  scaled(keyHold, { ms: 10_000 });
  const failures = await failingKinds(async (kind) => {
    const seen: string[] = [];
    const deaf: Handler = async (_, { signal }) => {
      await fired(signal);
      await sleep(3_000);
      seen.push("the old handler has ended");
      throw signal.reason;
    };
    const { warnings } = await deploy(
      kind,
      deaf,
      async (piece) => seen.push(`piece ${piece}`),
      100,
    );
    await vi.waitUntil(() => seen.length === 3, PATIENTLY);
    expect(seen[0]).toBe("the old handler has ended");
    expect(warnings).toContainEqual(expect.stringContaining("the drain has run out of time"));
  });
  expect(failures).toEqual({});
});

test("a handler that outlasts its drain keeps its key until it ends", async () => {
  scaled(keyHold, { ms: 300 });
  scaled(LATE, { ms: 0 });
  const failures = await failingKinds(async (kind, name) => {
    const seen: unknown[] = [];
    const release = gate();
    const deaf: Handler = () => release.opened.then(() => seen.push("the old handler has ended"));
    const next: Handler = async (piece) => seen.push(piece);
    const { mesh, other, warnings } = await deploy(kind, deaf, next, 100);
    try {
      await kind.host(mesh, next);
      await sleep(SILENCE_MS);
      expect(seen).toEqual([]);
      expect(warnings).toContainEqual(expect.stringContaining("End the process to free the key"));
      const isListed = async () =>
        (await waitingWork(other)).some(
          (row) => row.name === WAITING[name] && row.reason === "slow handler",
        );
      if (WAITING[name]) await vi.waitUntil(isListed, PATIENTLY);
    } finally {
      release.open();
    }
    await vi.waitUntil(() => seen.length >= 3, PATIENTLY);
    expect(seen).toEqual(["the old handler has ended", 1, 2]);
    expect(warnings).not.toContainEqual(expect.stringContaining("loses its key"));
  });
  expect(failures).toEqual({});
});

test("a halt does not take the key from a handler that has outlasted its drain", async () => {
  scaled(keyHold, { ms: 300 });
  const operator = await meshes.join();
  const seen: number[] = [];
  const release = gate();
  const next: Handler = async (piece) => seen.push(piece);
  const deploying = (kind: HandlerKind) => deploy(kind, () => release.opened, next, 100);
  expect(await failingKinds(deploying, ["task", "listener", "command"])).toEqual({});
  await operator.halt("*");
  await sleep(500);
  await operator.resume("*");
  await sleep(2_000);
  expect(seen).toEqual([]);
  release.open();
  await vi.waitUntil(() => seen.length === 6, PATIENTLY);
});

test("a mesh closes although a handler never ends, and another host takes the key", async () => {
  scaled(keyHold, { ms: 300 });
  const failures = await failingKinds(async (kind) => {
    const done = new Set<number>();
    const { mesh, warnings } = await deploy(kind, hang, async (piece) => done.add(piece), 100);
    await mesh.close();
    expect(warnings).toContainEqual(expect.stringContaining("loses its key"));
    await vi.waitUntil(() => done.size === 2, PATIENTLY);
  });
  expect(failures).toEqual({});
});
