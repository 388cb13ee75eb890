import type { Mesh } from "@plexus/mesh";
import { seededRandom } from "@plexus/testing";
import * as today from "@plexus/workflow";
import { expect, test } from "vitest";
import { fired, useMeshes } from "../support/mesh.ts";
import { Bank, type Shape } from "./programs/open-runs.ts";
import { openStore } from "./support/fixtures.ts";
import { startHost } from "./support/processes.ts";

const meshes = useMeshes();
const patient = { timeout: 60_000, interval: 100 };
const random = seededRandom(1);
const below = (count: number): number => Math.floor(random() * count);
const items = ["ada", "bob", "cy", "dee", "eve"].slice(0, 3 + below(3));
const numbers = items.map((_, at) => at + 1);

/** One run. The first host leaves it after `answers` answers, or in the bank's call for `hangs`. */
interface Case {
  readonly shape: Shape;
  readonly addsKeys?: boolean;
  readonly answers?: number;
  readonly hangs?: string;
  readonly result: unknown;
}

const threadOf = ({ shape, addsKeys }: Case): string =>
  `${shape}${addsKeys ? " with keys" : ""}`.replaceAll(" ", "-");
const anyItem = (): string => items[1 + below(items.length - 1)]!;

const TAKE_KEYS: Case[] = [
  { shape: "name used once", result: "charge" },
  { shape: "repeated name", hangs: anyItem(), result: items },
  { shape: "question", answers: below(2), result: 1 },
  {
    shape: "repeated questions",
    answers: below(items.length),
    result: items.map((item, at) => [at + 1, item]),
  },
  { shape: "event", answers: below(2), result: 1 },
  { shape: "repeated events", answers: 1 + below(items.length), result: numbers },
  { shape: "sleep", result: null },
  { shape: "repeated sleeps", result: null },
  { shape: "until", result: false },
];
const OTHERS: Case[] = [
  { shape: "name with input", hangs: anyItem(), result: items },
  { shape: "nested effect", hangs: "in", result: "in" },
  { shape: "named question", answers: below(2), result: [1, "charge"] },
  { shape: "name after a question", result: [1, items] },
  { shape: "parallel questions", answers: 1 + below(items.length - 1), result: numbers },
];

/** What the bank has executed, and how many answers each thread has got. */
interface Books {
  readonly calls: { thread: string; what: string; key: string }[];
  readonly given: Record<string, number>;
}

/** Hosts the bank, and plays the people who answer. */
async function desk(
  mesh: Mesh,
  { Command, remoteGraph }: typeof today,
  bank: typeof Bank,
  cases: readonly Case[],
  { calls, given }: Books,
) {
  const runs = remoteGraph(mesh, "open-runs");
  const callsOf = (one: Case) => calls.filter(({ thread }) => thread === threadOf(one));
  await mesh.host(
    bank,
    {
      async book(call, { signal }) {
        const one = cases.find((each) => threadOf(each) === call.thread)!;
        const isFirst = !callsOf(one).some(({ what }) => what === call.what);
        calls.push(call);
        if (isFirst && one.hangs === call.what) await fired(signal);
        return call.what;
      },
    },
    { drainTimeout: 1 },
  );
  const stateOf = (one: Case) => runs.getState(threadOf(one));

  /** Gives the open question or event the next number, so that a lost or shifted answer shows. */
  async function answer(one: Case): Promise<void> {
    const thread = threadOf(one);
    const { interrupts, waits } = await stateOf(one);
    const next = (given[threadOf(one)] ?? 0) + 1;
    const question = interrupts[0]?.value;
    if (question === undefined && waits[0]?.event === undefined) return;
    given[thread] = next;
    // Parallel items may ask in any order, so each gets its own number.
    const item = items.findIndex((name) => question === `Charge ${name}?`);
    if (question === undefined) await runs.signal(thread, "paid", next);
    else await runs.invoke(new Command({ resume: item < 0 ? next : item + 1 }), { thread });
  }

  async function isLeftOpen(one: Case): Promise<boolean> {
    if (one.hangs) return callsOf(one).some(({ what }) => what === one.hangs);
    if ((given[threadOf(one)] ?? 0) < (one.answers ?? 0)) return answer(one).then(() => false);
    const { interrupts, waits, error } = await stateOf(one);
    expect(error).toBeUndefined();
    const isLong = waits.some(
      ({ until = Infinity, deadline = until }) => deadline > Date.now() + 9,
    );
    return interrupts.length > 0 || isLong;
  }

  async function open(one: Case): Promise<void> {
    const input = { shape: one.shape, items, addsKeys: one.addsKeys ?? false };
    runs.invoke(input, { thread: threadOf(one) }).catch(() => undefined); // its state is polled
    await expect.poll(() => isLeftOpen(one), { ...patient, message: threadOf(one) }).toBe(true);
  }

  /** Runs a case to its end, and checks its result and what the bank has executed. */
  async function finish(one: Case): Promise<void> {
    const step = () => answer(one).then(async () => (await stateOf(one)).status);
    await expect.poll(step, { ...patient, message: threadOf(one) }).toMatch(/completed|failed/);
    const { values, error } = await stateOf(one);
    expect([threadOf(one), error, values["result"]]).toEqual([
      threadOf(one),
      undefined,
      one.result,
    ]);
    if (one.shape === "parallel questions") expect(given[threadOf(one)]).toBe(items.length + 1);
    for (const [what, made] of Map.groupBy(callsOf(one), (call) => call.what)) {
      const keys = made.map(({ key }) => key);
      expect(keys).toEqual(what === one.hangs ? [keys[0], keys[0]] : [keys[0]]);
      expect(what).not.toBe("release");
    }
  }

  return { runs, open, finish, answer, stateOf, callsOf };
}

test("open runs of 0.9.0 continue, also under new keys, or fail without undoing", async () => {
  const withKeys = TAKE_KEYS.map((one) => ({ ...one, addsKeys: true }));
  const continued = [...TAKE_KEYS, ...withKeys, ...OTHERS];
  const parallel: Case = { shape: "parallel name", result: items };
  const asksTwice: Case = { shape: "one question in parallel", result: numbers };
  const backsOff: Case = { shape: "back-off", result: null };
  const all = [...continued, parallel, asksTwice, backsOff];
  const books = await openStore(meshes, "0.9.0", "runs", async (old) => {
    const kept: Books = { calls: [], given: {} };
    const bank = old.module<{ Bank: typeof Bank }>("open-runs").Bank;
    const { open } = await desk(await old.join(), old.workflow, bank, all, kept);
    await old.host("open-runs-host", "begins");
    await Promise.all(all.map(open));
    return kept;
  });

  const mesh = await meshes.join();
  const { runs, finish, answer, stateOf, callsOf } = await desk(mesh, today, Bank, all, books);
  await startHost(meshes, "open-runs-host", "continues");
  await Promise.all(continued.map(finish));
  const doubts = new Map([
    [parallel, "charge"],
    [asksTwice, "question"],
    [backsOff, "sleep"],
  ]);
  for (const [one, effect] of doubts) {
    const before = callsOf(one);
    const doubt = { code: "DOUBTFUL_EFFECT", details: { effect } };
    const step = () =>
      answer(one)
        .catch(() => undefined)
        .then(() => stateOf(one));
    await expect.poll(step, patient).toMatchObject({ status: "failed", error: doubt });
    await expect(runs.invoke(null, { thread: threadOf(one) })).rejects.toMatchObject(doubt);
    expect(callsOf(one)).toEqual(before); // no compensation has released anything
  }
}, 180_000);
