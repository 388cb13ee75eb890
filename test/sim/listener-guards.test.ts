// The guards of `task-reads.ts` and `task-driver.ts`, each under the one schedule that needs it.
// Seeded schedules rarely reach these, or cannot tell: some guards only save requests.
import { MeshError } from "@plexus/core";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { editedTaskId, eventTaskId } from "../../packages/mesh/src/base/event-task-id.ts";
import {
  QueueTrimmer,
  FinishedTasks,
} from "../../packages/mesh/src/durable/listeners/queue-trimmer.ts";
import type { AnswerWaker } from "../../packages/mesh/src/durable/listeners/subscription.ts";
import type {
  Finding,
  Lookup,
  Move,
  Read,
} from "../../packages/mesh/src/durable/listeners/task-protocol.ts";
import { successorOf, type Request } from "./listeners/broker.ts";
import { BEGIN, Dispatcher } from "./listeners/dispatcher.ts";
import { Queue, type Result, type Task } from "./listeners/queue.ts";
import { Referee } from "./listeners/referee.ts";

const taskOf = (id: string, key = 1): Task => ({ id, key, events: [1], rewoundTo: Infinity });
const [A, B] = [eventTaskId("a"), eventTaskId("b")];
const EDITED = editedTaskId(A);
const HELD: Lookup = { id: A, corrections: [EDITED] };
const UNTRUSTED = new MeshError("UNTRUSTED", "It cannot be opened.");
const many = (count: number) => Array.from({ length: count }, (_, n) => eventTaskId(String(n)));
const list = (overdue: string[] = [], withLetters = false): Read => ({
  type: "list",
  version: 0,
  withLetters,
  overdue,
});
const sweep = (ids: string[]): Read => ({
  type: "sweep",
  version: 0,
  lookups: ids.map((id) => ({ id })),
  missing: [],
});

/** Called before each request. It may change the queue, or return the request's error. */
type Before = (name: string, at: number) => MeshError | false | void;

/** A driver whose requests are answered in the order in which it makes them. */
function driving() {
  const queue = new Queue(() => undefined);
  const waker = {
    asks: vi.fn<AnswerWaker["asks"]>(),
    rests: vi.fn<AnswerWaker["rests"]>(),
    listed: vi.fn<AnswerWaker["listed"]>(),
    tick: vi.fn<AnswerWaker["tick"]>(),
  };
  const dispatcher = new Dispatcher([BEGIN], queue, new Referee(true), true, waker);
  const { broker, driver } = dispatcher;
  const asked: string[] = [];
  const inputs = () => (driver.step(), dispatcher.inputs.splice(0));
  const end = (request: Request, before?: Before) => {
    const error = before?.(request.name, asked.length);
    asked.push(request.name);
    return error ? request.fail(error) : request.answer();
  };
  async function carryOut(moves: Move[], reads: Read[], before?: Before) {
    const moved = driver.carryOut({ changes: [], moves, reads });
    await new Promise(setImmediate);
    for (const request of broker.requests) await end(request, before);
    await moved;
    return inputs();
  }
  return {
    queue,
    broker,
    driver,
    dispatcher,
    waker,
    asked,
    inputs,
    carryOut,
    read: async (read: Read, before?: Before) => (await carryOut([], [read], before))[0],
    find: async (lookup: Lookup, before?: Before): Promise<Finding | undefined> => {
      const [input] = await carryOut([], [{ type: "check", version: 0, lookup }], before);
      return input?.type === "checked" ? input.finding : undefined;
    },
    /** Queues a task that has its turn, and gives it a result. Its message stays. */
    ended: (id: string, result: Result) => {
      queue.add(taskOf(id), "due", true);
      queue.end(taskOf(id), result);
    },
  };
}

/** The same with a dead letter of A, whose message is acknowledged. */
function withLetter() {
  const rig = driving();
  rig.ended(A, "failed");
  rig.queue.purge(A);
  return { ...rig, letter: rig.queue.letters.get(A)! };
}

describe("a lookup", () => {
  test.each([
    ["the same input", taskOf(A), "retried"],
    ["a corrected input", { ...taskOf(EDITED), parent: taskOf(A) }, "corrected"],
  ])("never ends a key's wait while a retry with %s passes it", async (_, retry, final) => {
    // Each pair is a place for the retry's first writes among the reads, and one for the others.
    const places = [0, 1, 2, 3, 4, 5].flatMap((a) => [0, 1, 2, 4].map((b) => [a, a + b]));
    const seen = new Set<string | undefined>();
    for (const [first, second] of places) {
      for (const count of [1, 2, 3, 4]) {
        const { queue, letter, find } = withLetter();
        const writes = queue.retrying(letter, retry);
        const finding = await find(HELD, (_name, at) => {
          if (at === first) for (const write of writes.splice(0, count)) write();
          if (at === second) for (const write of writes.splice(0)) write();
        });
        seen.add(finding?.is);
        expect(finding?.leftover).toBeUndefined();
      }
    }
    expect(seen).toEqual(new Set(["dead", final]));
  });

  test("takes a message for a leftover only if the task has a result", async () => {
    const { queue, ended, find } = driving();
    queue.add(taskOf(B), "due", true);
    ended(A, "succeeded");
    expect(await find({ id: B })).toEqual({ id: B, is: "queued" });
    expect(await find({ id: A })).toEqual({ id: A, is: "ended", leftover: 2 });
  });

  test("does not end a task that a deposed leader has never seen", async () => {
    const { queue, broker, find } = driving();
    queue.add(taskOf(A), "due", true);
    broker.stale = new Queue(() => undefined);
    expect(await find({ id: A })).toEqual({ id: A, is: "queued" });
  });

  test("does not take a deposed leader's word that there is no dead letter", async () => {
    const { broker, find } = withLetter();
    broker.stale = new Queue(() => undefined);
    expect(await find(HELD)).toBeUndefined();
    expect(broker.logged).toMatchObject([{ code: "NOT_CONNECTED" }]);
  });

  test("ends a task that has succeeded, although its retry has left a dead letter's copy", async () => {
    const { queue, letter, find } = withLetter();
    for (const write of queue.retrying(letter, taskOf(A)).slice(0, -1)) write();
    queue.end(taskOf(A), "succeeded");
    expect(await find(HELD)).toMatchObject({ is: "ended" });
  });

  test("looks for a dead letter only if the key waits for it", async () => {
    const { letter, find } = withLetter();
    expect(await find({ id: A })).toEqual({ id: A, is: "ended" });
    expect(await find(HELD)).toEqual({ id: A, is: "dead", successor: successorOf(letter) });
  });

  test("finds the dead letter of a task whose result cannot be decoded", async () => {
    const { broker, find } = withLetter();
    broker.garbled.add(A);
    expect(await find(HELD)).toMatchObject({ is: "dead" });
  });

  test("finds the correction that exists, with its key", async () => {
    const { queue, find } = withLetter();
    queue.letters.clear();
    const lookup = { id: A, corrections: [EDITED, B] };
    expect(await find(lookup)).toEqual({ id: A, is: "ended" });
    queue.add(taskOf(B, 7), "aside", false);
    expect(await find(lookup)).toEqual({ id: A, is: "corrected", by: B, key: 7 });
    queue.results.set(B, "succeeded");
    expect(await find(lookup)).toEqual({ id: A, is: "corrected", by: B });
  });
});

describe("a list", () => {
  test("tells the places apart, and reads dead letters only on request", async () => {
    const { queue, read } = withLetter();
    const places = ["due", "later", "aside"] as const;
    for (const place of places) queue.add(taskOf(place), place, true);
    const queued = places.map((place) => [place, place]);
    expect(await read(list())).toMatchObject({ listing: { queued, letters: new Set() } });
    expect(await read(list([], true))).toMatchObject({ listing: { letters: new Set([A]) } });
  });

  test("reads the results of overdue tasks in batches, and only of those that are queued", async () => {
    const { ended, asked, read } = withLetter();
    const ids = many(300);
    for (const id of ids) ended(id, "succeeded");
    expect(await read(list([A, ...ids]))).toMatchObject({ listing: { results: new Set(ids) } });
    expect(asked.slice(1)).toEqual(["batch of 256", "batch of 44"]);
  });

  test.each(["UNTRUSTED", "UNAUTHORIZED"] as const)(
    "reads results one by one after %s for a batch, and leaves out one that cannot be opened",
    async (code) => {
      const { queue, ended, read } = driving();
      for (const id of [A, B]) ended(id, "succeeded");
      queue.add(taskOf(EDITED), "due", true);
      const refuse: Before = (name) =>
        name.startsWith("batch") ? new MeshError(code, "No.") : name.endsWith(A) && UNTRUSTED;
      const input = await read(list([A, B, EDITED]), refuse);
      expect(input).toMatchObject({ listing: { results: new Set([B]) } });
    },
  );
});

describe("a sweep", () => {
  const timeout = new MeshError("TIMEOUT", "No answer.");

  test("ends incomplete if its list fails, whereas a failed check ends no sweep", async () => {
    const { read } = driving();
    expect(await read(list(), () => timeout)).toMatchObject({ type: "swept", isWhole: false });
    expect(await read({ type: "check", version: 0, lookup: HELD }, () => timeout)).toBeUndefined();
  });

  test("ends incomplete after a timeout, and begins no further lookup", async () => {
    const { queue, read } = driving();
    const ids = many(40);
    for (const id of ids) queue.add(taskOf(id), "due", true);
    const input = await read(sweep(ids), (_, at) => at === 0 && timeout);
    expect(input).toMatchObject({ isWhole: false, findings: { length: 31 } });
  });

  test("is whole without a task that can never be read", async () => {
    const { queue, broker, read } = driving();
    for (const id of [A, B]) queue.add(taskOf(id), "due", true);
    const input = await read(sweep([A, B]), (name) => name.endsWith(A) && UNTRUSTED);
    expect(input).toMatchObject({ isWhole: true, findings: [{ id: B }] });
    expect(broker.logged).toEqual([UNTRUSTED]);
  });

  test("of a renamed listener looks into the former queue before its lookups", async () => {
    const { dispatcher, asked, read } = driving();
    dispatcher.position.apply(["progress", { renamedFrom: "former.sort" }]);
    await read(sweep([A]));
    expect(asked.findIndex((name) => name.includes("former"))).toBe(0);
  });
});

describe("a move", () => {
  const remove: Move = { type: "remove", id: A, upTo: 1 };

  test("removes a leftover, and spares the retry that is queued meanwhile", async () => {
    const { queue, ended, carryOut } = driving();
    ended(A, "failed");
    await carryOut([remove], [], (name) => {
      if (name.startsWith("purge")) queue.add(taskOf(A), "due", false);
    });
    expect([...queue.messages]).toMatchObject([{ hasTurn: false }]);
  });

  test("spares a message whose result only a deposed leader still has", async () => {
    const { queue, broker, carryOut } = driving();
    queue.add(taskOf(A), "due", false);
    broker.stale = new Queue(() => undefined);
    broker.stale.results.set(A, "failed");
    await carryOut([remove], []);
    expect(queue.messages.size).toBe(1);
  });

  test("cancels a retry whose event is read again, and releases another", async () => {
    const { queue, carryOut } = driving();
    queue.add({ ...taskOf(A), rewoundTo: 0 }, "aside", false);
    queue.add(taskOf(B), "aside", false);
    await carryOut(
      [
        { type: "cancel", id: A },
        { type: "release", id: B },
      ],
      [],
    );
    expect([queue.results.get(A), queue.last(B)?.place]).toEqual(["canceled", "due"]);
  });

  test("ends before the reads of its step begin", async () => {
    const { ended, read, carryOut } = driving();
    ended(A, "succeeded");
    expect(await read(list())).toMatchObject({ listing: { queued: [[A, "due"]] } });
    expect(await carryOut([remove], [list()])).toMatchObject([{ listing: { queued: [] } }]);
  });

  test("that fails is logged, and stops neither the dispatcher nor its reads", async () => {
    const { broker, carryOut } = driving();
    const inputs = await carryOut([remove], [list()], (_, at) => at === 0 && UNTRUSTED);
    expect([inputs, broker.logged]).toMatchObject([[{ type: "listed" }], [UNTRUSTED]]);
  });
});

describe("a notification", () => {
  test("reaches the machine as its news, unless it only reports progress", () => {
    const { broker, inputs } = driving();
    const all = ["succeeded", "failed", "set-aside", "asks", "continues"] as const;
    for (const news of ["started", ...all] as const) broker.notify(A, news);
    expect(inputs()).toEqual(all.map((news) => ({ type: "notified", id: A, news })));
  });

  test("of a large result is a success, and a refused result leads to a read", () => {
    const { broker, inputs } = driving();
    broker.notify(A, "succeeded", true);
    broker.refuseResult(B);
    expect(inputs()).toMatchObject([
      { id: A, news: "succeeded" },
      { id: B, news: "failed" },
    ]);
  });

  test("lets the trimmer purge a task only after a success", () => {
    const finished = new FinishedTasks();
    const succeeded = vi.spyOn(finished, "succeeded");
    const getter = vi.spyOn(QueueTrimmer.prototype, "finished", "get").mockReturnValue(finished);
    onTestFinished(() => getter.mockRestore());
    const { broker, inputs } = driving();
    broker.notify(A, "succeeded");
    broker.notify(B, "failed");
    inputs();
    expect(succeeded.mock.calls).toEqual([[A]]);
  });

  test("wakes the dispatcher", () => {
    const { broker, dispatcher } = driving();
    broker.notify(A, "succeeded");
    expect(dispatcher.wakes).toBe(1);
  });

  test("is no longer received by a closed driver", () => {
    const { broker, driver } = driving();
    driver.close();
    expect(broker.isSubscribed).toBe(false);
  });
});

describe("the waker of postponed approvals", () => {
  test("hears only of postponed tasks, and whether each asks", () => {
    const { broker, waker } = driving();
    for (const news of ["succeeded", "failed", "set-aside", "asks"] as const)
      broker.notify(A, news);
    broker.notify(B, "continues");
    expect(waker.asks.mock.calls).toEqual([[A]]);
    expect(waker.rests.mock.calls.map(([id]) => id)).toEqual([B]);
  });

  test("learns from a list which tasks are due later", async () => {
    const { queue, waker, read } = driving();
    for (const place of ["due", "later", "aside"] as const) queue.add(taskOf(place), place, true);
    await read(list());
    expect(waker.listed.mock.calls).toEqual([[new Set(["later"])]]);
  });
});

test("a tick reaches the machine, the trimmer and the waker", () => {
  const trim = vi.spyOn(QueueTrimmer.prototype, "trim").mockResolvedValue();
  onTestFinished(() => trim.mockRestore());
  const { waker, driver, inputs } = driving();
  driver.tick();
  expect(inputs()).toEqual([{ type: "tick" }]);
  expect(trim).toHaveBeenCalledOnce();
  expect(waker.tick).toHaveBeenCalledOnce();
});
