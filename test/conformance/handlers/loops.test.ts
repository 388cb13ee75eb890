import { setTimeout as sleep } from "node:timers/promises";
import { entity, journal } from "@plexus/core";
import { continueLoop, pausedLoops } from "@plexus/mesh";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { loopLimit } from "../../../packages/mesh/src/runtime/chains/loop-pauses.ts";
import { useMeshes } from "../../support/mesh.ts";
import { warningLog } from "../../support/stored-events.ts";
import { PATIENTLY, UNNAMED_FOLLOWER, failingKinds, type HandlerKind } from "./kinds.ts";

const meshes = useMeshes();
const RETURNS = 20;
/** The first piece, the return that is free, and a first task, which no handler has sent. */
const UNCOUNTED = 3;

const Rounds = journal("rounds", { events: { ended: z.number() } });
const Referee = entity("referee", {
  state: z.null(),
  initial: null,
  events: { ended: z.number() },
  fold: { ended: () => null },
  commands: { end: { input: z.number(), output: z.void() } },
  partitions: 1,
});

const pausesIn = (log: ReturnType<typeof warningLog>) =>
  log.warnings.filter((text) => text.startsWith("A loop is paused"));

/** Starts a handler that sends itself the next piece, and resolves once that loop has paused. */
async function pausedLoop(kind: HandlerKind) {
  const log = warningLog();
  const mesh = await meshes.join({ log });
  const handled: number[] = [];
  await kind.host(mesh, async (piece) => {
    if (handled.push(piece) <= 10 * RETURNS && piece > 0) await kind.send(mesh, piece + 1);
  });
  await kind.send(mesh, 1);
  const pauses = () => pausesIn(log);
  await vi.waitUntil(() => pauses().length > 0 || handled.length > 10 * RETURNS, PATIENTLY);
  expect(handled.length - RETURNS).toBeOneOf([UNCOUNTED - 1, UNCOUNTED]);
  return { mesh, handled, pauses, id: /continue '(.+?)'/.exec(pauses()[0]!)![1]! };
}

function shortenLoops(): void {
  const { returns } = loopLimit;
  loopLimit.returns = RETURNS;
  onTestFinished(() => void (loopLimit.returns = returns));
}

test("a loop pauses, and goes on as far again when an operator continues it", async () => {
  shortenLoops();
  const operator = await meshes.join();
  const continues = async (kind: HandlerKind) => {
    const { handled, pauses, id } = await pausedLoop(kind);
    const before = handled.length;
    expect(await pausedLoops(operator)).toContainEqual(
      expect.objectContaining({ id, returns: RETURNS }),
    );
    expect(await continueLoop(operator, id)).toBe(2 * RETURNS);
    await vi.waitUntil(() => pauses().length === 2, PATIENTLY);
    expect(handled).toHaveLength(before + RETURNS);
  };
  const [failures] = await Promise.all([failingKinds(continues), continues(UNNAMED_FOLLOWER)]);
  expect(failures).toEqual({});
});

test("the stop of a paused loop ends it, and lets other work go on", async () => {
  shortenLoops();
  const failures = await failingKinds(async (kind) => {
    const { mesh, handled, id } = await pausedLoop(kind);
    await mesh.tasks.stopCascade(id);
    await kind.send(mesh, 0);
    await vi.waitUntil(() => handled.includes(0), PATIENTLY);
    await sleep(300);
    // A follower gets every event, so its loop ends at the append.
    expect(handled.length).toBeLessThanOrEqual(RETURNS + UNCOUNTED + 1);
    expect(await mesh.tasks.deadLetters.list()).toEqual([]);
  });
  expect(failures).toEqual({});
});

test.each(["direct", "stored"])("a follower's loop through a %s command pauses", async (how) => {
  shortenLoops();
  const log = warningLog();
  const mesh = await meshes.join({ log });
  const rounds = mesh.journal(Rounds);
  let last = 0;
  await mesh.host(Referee, {
    async end(data, context) {
      context.emit("ended", (last = data));
      await rounds.append("key", { type: "ended", data });
    },
  });
  const { end } = mesh.get(Referee, "key");
  const send = (round: number) => (how === "direct" ? end(round) : end.send(round));
  await rounds.follow(({ data }) => send(data + 1), { name: "player" });
  await send(1);
  await vi.waitUntil(() => pausesIn(log).length > 0 || last > RETURNS + UNCOUNTED, PATIENTLY);
  expect(last).toBeLessThanOrEqual(RETURNS + UNCOUNTED);
});

test("a follower without a name reads the events of a loop that has ended, and does not pause", async () => {
  shortenLoops();
  const log = warningLog();
  const mesh = await meshes.join({ log });
  const rounds = mesh.journal(Rounds);
  const append = (data: number) => rounds.append("key", { type: "ended", data });
  let [played, read] = [0, 0];
  await rounds.follow(({ data }) => (played = data) < RETURNS && append(data + 1));
  await append(1);
  await vi.waitUntil(() => played === RETURNS, PATIENTLY);

  await rounds.follow(() => void read++);
  await vi.waitUntil(() => read === RETURNS || pausesIn(log).length > 0, PATIENTLY);
  expect(pausesIn(log)).toEqual([]);
});
