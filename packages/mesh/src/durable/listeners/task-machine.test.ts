import { describe, expect, test } from "vitest";
import { editedTaskId, eventTaskId } from "../../base/event-task-id.ts";
import { Position, type OpenTask } from "./position.ts";
import { TaskMachine } from "./task-machine.ts";
import type { Finding, Listing, News, Place, Retry, TaskInput } from "./task-protocol.ts";

// test/sim/listeners.test.ts checks order and progress. These tests add speed, cost and rare races.

const KEY = 1;
const [A, B, C] = [eventTaskId("a"), eventTaskId("b"), eventTaskId("c")];
const EDITED = editedTaskId(A);
const NOTHING = { changes: [], moves: [], reads: [] };
const progress = { stream: "s", subject: "s", filtered: false, read: 9, readAt: 0, expired: 0 };
const release = (id: string) => [{ type: "release", id }];
const dead = (id: string): Finding => ({ id, is: "dead", successor: "next" });
const corrected = (key?: number): Finding => ({ id: A, is: "corrected", by: EDITED, key });

function retried(id: string, sequence: number, more: Partial<Retry> = {}): Finding {
  const task = { id, storedAt: 0 };
  const retry = { key: KEY, sequence, task, parent: undefined, isAside: true, ...more };
  return { id, is: "retried", retry };
}

/** A machine that takes over a position in which event 5 has the task A. */
function inherited({
  waits = false,
  key = KEY,
  task = {},
}: { waits?: boolean; key?: number; task?: Partial<OpenTask> } = {}) {
  const position = new Position({ ...progress, epoch: "a" });
  position.apply(["add", key, [5]]);
  position.apply(["task", key, { id: A, storedAt: 0, ...task }]);
  const machine = new TaskMachine(position, { waitsForLetters: waits, idOf: eventTaskId });
  let now = 0;
  const handle = (input: TaskInput) => machine.handle([input], now);
  const notify = (id: string, news: News) => handle({ type: "notified", id, news });
  return {
    position,
    machine,
    handle,
    notify,
    tick: (ms: number) => {
      now += ms;
      return handle({ type: "tick" }).reads.find((read) => read.type === "list");
    },
    /** Returns the ids that the machine looks up after a listing. */
    list: (places: Record<string, Place>, more: Partial<Listing> = {}, version = Infinity) => {
      const none = new Set<string>();
      const listing = { queued: Object.entries(places), letters: none, results: none, ...more };
      const { reads } = handle({ type: "listed", version, listing });
      return reads.find((read) => read.type === "sweep")!.lookups.map(({ id }) => id);
    },
    sweep: (findings: Finding[] = [], { version = Infinity, isWhole = true } = {}) =>
      handle({ type: "swept", version, findings, isWhole }),
    check: (id: string, news: News = "failed") =>
      notify(id, news).reads.find((read) => read.type === "check")!,
  };
}

/** The same machine after its first sweep. */
function started(options?: Parameters<typeof inherited>[0]) {
  const one = inherited(options);
  one.tick(0);
  one.sweep();
  return one;
}

test("a key is slow from a second after its task began until that has ended", () => {
  const { machine, position, tick, notify } = started();
  expect(machine.isSlow(KEY)).toBe(true); // the task of a former dispatcher has an unknown age
  machine.track(KEY, position.keys.get(KEY)!.task!);
  tick(1_000);
  expect(machine.isSlow(KEY)).toBe(false);
  tick(1);
  expect([machine.isSlow(KEY), machine.isSlow(KEY + 1)]).toEqual([true, false]);
  notify(A, "succeeded");
  expect(machine.isSlow(KEY)).toBe(false);
});

describe("a sweep", () => {
  test("begins after 2 s with tasks and 30 s without, and never beside another", () => {
    const { tick, sweep, notify } = started();
    expect([tick(1_900), tick(200), tick(60_000)].map(Boolean)).toEqual([false, true, false]);
    sweep();
    notify(A, "succeeded");
    notify(B, "failed");
    expect([tick(29_000), tick(1_000)].map(Boolean)).toEqual([false, true]);
  });

  test.each([A, B])("comes early once after a task is set aside (%#)", (id) => {
    const { tick, sweep, notify } = started();
    expect(notify(id, "set-aside")).toEqual(NOTHING);
    expect([tick(100), tick(200)].map(Boolean)).toEqual([false, true]);
    sweep();
    expect(tick(1_000)).toEqual(undefined);
  });

  test("that lacks an answer lists no retry, and is repeated soon", () => {
    const { tick, sweep } = started();
    expect(sweep([retried(B, 2)], { isWhole: false })).toEqual(NOTHING);
    expect(tick(300)?.type).toBe("list");
  });

  test("asks for the result of an inherited task at once, and then every 10 s", () => {
    const { tick, sweep } = inherited();
    const overdue = [0, 6_000, 6_000, 6_000].map((ms) => (ms > 0 && sweep(), tick(ms)!.overdue));
    expect(overdue).toEqual([[A], [], [A], []]);
  });

  test("reads no task that is where it belongs, and none that is not an event's", () => {
    const { list, sweep } = started();
    sweep([retried(B, 2)]);
    expect(list({ [A]: "due", [B]: "aside", submitted: "due" })).toEqual([]);
  });

  test("reads neither a task that is newer than its listing, nor one that awaits its ack", () => {
    const { tick, list, sweep, notify, position, machine } = started();
    const { version } = tick(3_000)!;
    expect(notify(A, "succeeded")).toEqual({ ...NOTHING, changes: [["end", KEY, 1]] });
    position.apply(["add", KEY, [6]]);
    position.apply(["task", KEY, { id: B, storedAt: 0 }]);
    machine.track(KEY, { id: B, storedAt: 0 });
    expect(list({ [A]: "due" }, {}, version)).toEqual([]);
    sweep();
    expect(list({ [A]: "due" })).toEqual([A, B]);
  });

  test("ends a queued task that has a result, and removes its message", () => {
    const { list, sweep } = started();
    expect(list({ [A]: "due" }, { results: new Set([A]) })).toEqual([A]);
    expect(sweep([{ id: A, is: "ended", leftover: 7 }])).toEqual({
      changes: [["end", KEY, 1]],
      moves: [{ type: "remove", id: A, upTo: 7 }],
      reads: [],
    });
  });
});

test("a task is inactive while it is postponed or asks a person", () => {
  const { machine, list, notify } = started();
  const steps = [
    () => list({ [A]: "later" }),
    () => notify(A, "asks"),
    () => list({ [A]: "due" }),
    () => notify(A, "continues"),
    () => list({ [A]: "later" }),
    () => list({ [A]: "due" }),
  ];
  const seen = steps.map((step) => (step(), `${machine.inactive}/${machine.parked}`));
  expect(seen).toEqual(["1/0", "1/1", "1/1", "0/0", "1/0", "0/0"]);
});

describe("a retry", () => {
  test("gets no turn before the first sweep, which may find an older one", () => {
    const { tick, sweep } = inherited({ key: -9, task: { retry: { key: KEY, waits: true } } });
    tick(0);
    expect(sweep([retried(B, 2, { isAside: false })]).moves).toEqual(release(B));
  });

  test("of a task that failed unseen gives way to older ones, once no host can be running it", () => {
    const { sweep } = started();
    expect(sweep([retried(A, 5, { isAside: false }), retried(C, 3)]).moves).toEqual([]);
    expect(sweep([retried(A, 5), retried(B, 2)]).moves).toEqual(release(B));
  });

  test("is not ended by a read from before its release", () => {
    const { sweep, check, handle } = started();
    const { version } = check(A);
    sweep([retried(A, 5)]);
    const finding = { id: A, is: "ended" } as const;
    expect(handle({ type: "checked", version, finding })).toEqual(NOTHING);
    expect(sweep([finding], { version })).toEqual(NOTHING);
    expect(sweep([retried(A, 5)], { version })).toEqual(NOTHING);
  });
});

describe("with afterDeadLetter: wait", () => {
  const letters = new Set([A]);

  test("a dead letter is stored once, and read again only when it may have moved", () => {
    const { machine, tick, list, sweep, check, handle } = started({ waits: true });
    expect(tick(3_000)?.withLetters).toBe(false);
    expect(list({}, { letters })).toEqual([A]);
    expect(check(A).lookup.corrections).toEqual([EDITED]);
    const { changes } = handle({ type: "checked", version: check(A).version, finding: dead(A) });
    expect(changes).toEqual([["task", KEY, { id: A, storedAt: 0, successor: "next" }]]);
    expect(sweep([dead(A)])).toEqual(NOTHING);
    expect(tick(3_000)?.withLetters).toBe(true);
    expect([list({}, { letters }), list({}), list({ [A]: "due" })]).toEqual([[], [A], [A]]);
    expect(check(A, "set-aside").lookup.corrections).toEqual([EDITED, "next"]);
    sweep([{ id: A, is: "queued" }]);
    expect(machine.parked).toBe(0);
  });

  test("no key waits for a malformed event, or for one that a rewind reads again", () => {
    expect(started({ waits: true, key: -5 }).check(A).lookup).toEqual({ id: A });
    const { position, list, check } = started({ waits: true, task: { successor: "next" } });
    position.apply(["rewind", 0, "b"]);
    expect(list({}, { letters })).toEqual([A]);
    expect(check(A).lookup).toEqual({ id: A });
  });

  test.each([KEY, -5, undefined])("a correction with the key %s gets its letter's turn", (key) => {
    const { sweep } = started({ waits: true });
    expect(sweep([retried(EDITED, 5, { parent: A })])).toEqual(NOTHING);
    expect(sweep([corrected(key)]).moves).toEqual(release(EDITED));
  });

  test("a correction that has another key, or is listed already, frees its letter's key", () => {
    expect(started({ waits: true }).sweep([corrected(2)]).changes).toEqual([["end", KEY, 1]]);
    const { sweep } = started({ waits: true });
    sweep([retried(EDITED, 5, { key: 2 })]);
    expect(sweep([corrected()]).changes).toEqual([["end", KEY, 1]]);
  });

  test("a retry that a host of 0.5.0 has failed out of turn passes no turn on", () => {
    const { sweep } = started({ waits: true });
    sweep([retried(B, 2)]);
    expect(sweep([{ id: B, is: "corrected", by: C, key: KEY }]).moves).toEqual([]);
    expect(sweep([retried(C, 2)]).moves).toEqual([]);
  });
});

test("a correction is listed at once if no key waits for its letter", () => {
  const { sweep, notify } = started();
  sweep([retried(EDITED, 5, { parent: A })]);
  expect(notify(A, "succeeded").moves).toEqual(release(EDITED));
});
