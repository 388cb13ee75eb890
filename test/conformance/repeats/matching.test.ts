import { setTimeout as sleep } from "node:timers/promises";
import { MeshError, agent, journal, state } from "@plexus/core";
import type { Mesh, TaskContext } from "@plexus/mesh";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../support/mesh.ts";

const meshes = useMeshes();
const durable = { retry: { attempts: 3, first: 1, max: 1 } };
const Shop = agent("shop", {
  capabilities: { pay: { input: z.null(), output: z.unknown(), durable } },
});
const agree = () => sleep(100, "yes");
const Bank = agent("bank", {
  capabilities: { debit: { input: z.number(), output: z.number().transform((n) => `#${n}`) } },
});

function failIf(condition: boolean): void {
  if (condition) throw new Error("planned");
}

/** Submits a task whose handler gets the number of its execution. A debit takes `cents` ms. */
async function shop(pay: (mesh: Mesh, execution: number, context: TaskContext) => unknown) {
  const mesh = await meshes.join();
  const debits: number[] = [];
  await mesh.host(Bank, {
    async debit(cents) {
      if (cents < 0) throw new MeshError("CONFLICT", "No such amount.");
      const receipt = debits.push(cents);
      await sleep(cents);
      return receipt;
    },
  });
  let executions = 0;
  await mesh.host(Shop, { pay: (_, context) => pay(mesh, ++executions, context) });
  const task = await mesh.submit(Shop, "pay", null);
  const retry = async (...run: string[]) => {
    await mesh.tasks.retry(task.id, run.length > 0 ? { run } : {});
    return mesh.tasks.get(task.id).result();
  };
  return { mesh, debits, task, retry };
}

test("equal calls are counted, and get their recorded answers in any order", async () => {
  const { debits, task } = await shop(async (mesh, n) => {
    const receipts = [];
    for (const cents of n === 1 ? [1, 2, 1] : [2, 1, 1, 1])
      receipts.push(await mesh.get(Bank).debit(cents));
    failIf(n === 1);
    return receipts;
  });
  expect(await task.result()).toEqual(["#2", "#1", "#3", "#4"]);
  expect(debits).toEqual([1, 2, 1, 1]);
});

test("a call that is under way when its handler throws is recorded with its answer", async () => {
  const { debits, task } = await shop((mesh, n) =>
    Promise.all([mesh.get(Bank).debit(300), sleep(50).then(() => failIf(n === 1))]),
  );
  expect([((await task.result()) as unknown[])[0], debits]).toEqual(["#1", [300]]);
});

test("a changed call waits for an operator, and a refused one stops none", async () => {
  const { debits, task, retry } = await shop(async (mesh, n) => {
    await mesh.get(Bank).debit(n === 1 ? -1 : Math.min(n, 3));
    failIf(n === 2);
  });
  await expect(task.result()).rejects.toThrow("content differs");
  await expect(retry()).rejects.toThrow(/content differs.*effect of its own/);
  expect(debits).toEqual([2]);
  await retry("changed-sends");
  expect(debits).toEqual([2, 3]);
});

test("a call without an answer is made again only if an operator says so", async () => {
  const { debits, task, retry } = await shop(async (mesh, n) => {
    const debit = mesh.get(Bank).debit(900, { timeout: n === 1 ? 400 : 10_000 });
    await debit.catch(() => failIf(true));
  });
  await expect(task.result()).rejects.toThrow("nothing tells whether it has taken effect");
  expect(debits).toEqual([900]);
  await retry("changed-sends");
  expect(debits).toEqual([900, 900]);
});

test("an effect that is retried in its execution calls once", async () => {
  const { debits, task } = await shop((mesh, _, context) => {
    const pay = (fails: boolean) =>
      context.effect(["pay"], async () => failIf(Boolean(await mesh.get(Bank).debit(1)) && fails));
    return pay(true).catch(() => pay(false));
  });
  await task.result();
  expect(debits).toEqual([1]);
});

test.each([false, true])("updates match by what they do (forgettable: %s)", async (forgettable) => {
  const Sums = state("sums", { schema: z.number(), forgettable });
  const { mesh, task } = await shop(async (own, n) => {
    for (const more of n === 1 ? [1, 10] : [10, 1, 100])
      await own.state(Sums).update("ada", (sum = 0) => sum + more);
    failIf(n === 1);
  });
  await task.result();
  expect((await mesh.state(Sums).get("ada"))?.value).toBe(111);
});

const Seats = state("seats", { schema: z.number() });

test("an update that has written nothing, or has thrown, stops no retry", async () => {
  const { mesh, task } = await shop(async (own, n) => {
    const seats = own.state(Seats);
    await seats.update("row", (free) => free);
    await seats.update("row", (free) => (failIf(free !== 1), 0)).catch(() => {});
    await seats.update("row", (free = 0) => free + 5);
    failIf(n === 1);
  });
  await task.result();
  expect((await mesh.state(Seats).get("row"))?.value).toBe(5);
});

test("an update that has ended before its write is made again", async () => {
  const { task } = await shop(async (own, n) => {
    const signal = n === 1 ? AbortSignal.abort() : new AbortController().signal;
    const update = own.state(Seats).update("row", (free = 0) => free + 1, { signal });
    return (await update.catch(() => failIf(true)))?.value;
  });
  expect(await task.result()).toBe(1);
});

test("a run without a thread and an id is found again", async () => {
  let runs = 0;
  const graph = new StateGraph({ count: z.number() }, { name: "refund" })
    .addNode("pay", () => ({ count: ++runs }))
    .addEdge(START, "pay")
    .addEdge("pay", END)
    .compile();
  await hostGraph(await meshes.join(), graph);
  const { task } = await shop(async (mesh, n) => {
    const refund = () => remoteGraph(mesh, graph).invoke({ count: 0 });
    const outputs = [(await refund()).output, (await refund()).output];
    failIf(n === 1);
    return outputs;
  });
  expect([await task.result(), runs]).toEqual([[{ count: 1 }, { count: 2 }], 2]);
});

test("a refused call that precedes a made one is asked again, and stops nothing", async () => {
  const { debits, task } = await shop(async (mesh, n) => {
    const answers = [];
    for (const cents of [-1, 2])
      answers.push(
        await mesh
          .get(Bank)
          .debit(cents)
          .catch(() => "no"),
      );
    failIf(n < 3);
    return answers;
  });
  expect([await task.result(), debits]).toEqual([["no", "#1"], [2]]);
});

test("a failing call costs the same after thousands of others have failed", async () => {
  const { task } = await shop(async (mesh) => {
    const { debit } = mesh.get(Bank);
    const signal = AbortSignal.abort();
    const began = process.cpuUsage();
    for (let cents = 1; cents <= 20_000; cents++) await debit(cents, { signal }).catch(() => 0);
    return process.cpuUsage(began).user / 1e6;
  });
  expect(await task.result()).toBeLessThan(6);
});

/** Hosts a printer whose jobs are numbered, and which streams `count` pages of `size` bytes. */
async function printer() {
  const input = z.object({ count: z.number(), size: z.number().default(0) });
  const print = { input, stream: z.string().transform((page) => page.trim()), output: z.number() };
  const Printer = agent("printer", { capabilities: { print } });
  const printed = { jobs: 0 };
  const host = await meshes.join();
  await host.host(Printer, {
    async *print({ count, size }) {
      const job = ++printed.jobs;
      for (let page = 1; page <= count; page++) yield `${job}.${page}`.padEnd(size);
      return job;
    },
  });
  const open = async (mesh: Mesh, job: z.input<typeof input>) => {
    await mesh.agents.waitFor(Printer);
    return mesh.get(Printer).print.stream(job);
  };
  return { printed, open };
}

test("a retry gets the chunks and the result of its earlier stream", async () => {
  const { printed, open } = await printer();
  const { task } = await shop(async (mesh, n) => {
    const pages = await open(mesh, { count: 3, size: 9 });
    const read = [await Array.fromAsync(pages), await pages.result];
    failIf(n === 1);
    return read;
  });
  expect([await task.result(), printed.jobs]).toEqual([[["1.1", "1.2", "1.3"], 1], 1]);
});

test("a retry that leaves a stream as its first execution did needs no operator", async () => {
  const { printed, open } = await printer();
  const { task } = await shop(async (mesh, n) => {
    const [read, pages] = [[] as string[], await open(mesh, { count: 500 })];
    for await (const page of pages) if (read.push(page) === 2) break;
    const end = await pages.result.catch((error: MeshError) => error.code);
    failIf(n < 3);
    return [...read, end];
  });
  expect([await task.result(), printed.jobs]).toEqual([["1.1", "1.2", "CANCELED"], 1]);
});

test("a retry that wants the result of a stream that was left waits for an operator", async () => {
  const { printed, open } = await printer();
  const { task, retry } = await shop(async (mesh, n) => {
    await using pages = await open(mesh, { count: 500 });
    await pages.next();
    failIf(n === 1);
    return (await Promise.all([pages.result, n > 2 && Array.fromAsync(pages)]))[0];
  });
  await expect(task.result()).rejects.toThrow("nothing tells whether it has taken effect");
  expect([printed.jobs, await retry("changed-sends")]).toEqual([1, 2]);
});

test.for([
  ["was left", { count: 500 }, 2],
  ["is too long to record", { count: 10, size: 500_000 }, Infinity],
] as const)(
  "a retry reads on in a stream that %s only if an operator says so",
  async ([, job, left]) => {
    const { printed, open } = await printer();
    const { task, retry } = await shop(async (mesh, n) => {
      let read = 0;
      for await (const _ of await open(mesh, job)) failIf(++read === left && n === 1);
      failIf(n === 1);
      return read;
    });
    await expect(task.result()).rejects.toThrow("nothing tells whether it has taken effect");
    expect(printed.jobs).toBe(1);
    expect([await retry("changed-sends"), printed.jobs]).toEqual([job.count, 2]);
  },
);

test("a call by name is made again only if its host declares it harmless", async () => {
  const plain = { input: z.null(), output: z.number() };
  const Meter = agent("meter", {
    capabilities: {
      read: { ...plain, readOnly: true },
      reset: { ...plain, idempotent: true },
      tick: plain,
    },
  });
  let calls = 0;
  const count = () => ++calls;
  await (await meshes.join()).host(Meter, { read: count, reset: count, tick: count });
  const { task } = await shop(async (mesh, n) => {
    await mesh.agents.waitFor(Meter);
    const answers = [];
    for (const name of ["read", "reset", "tick"])
      answers.push(await mesh.agents.invoke("meter", name, null));
    failIf(n === 1);
    return answers;
  });
  expect(await task.result()).toEqual([4, 5, 3]);
});

test("a voter that a settled decision has not waited for stops no retry", async () => {
  const Juror = agent("juror", {
    capabilities: { vote: { input: z.unknown(), output: z.unknown() } },
  });
  await (await meshes.join()).host(Juror, { vote: (_, { signal }) => sleep(9_000, 1, { signal }) });
  const { task } = await shop(async (mesh, n) => {
    await mesh.agents.waitFor(Juror);
    const voters = { one: agree, two: agree, slow: { agent: Juror, capability: "vote" } };
    await mesh.decide("Refund?", { choices: ["yes", "no"], voters });
    failIf(n === 1);
    return n;
  });
  expect(await task.result()).toBe(2);
});

test("an effect whose sends have outgrown the memory is retried in a new execution", async () => {
  const Scans = agent("scans", {
    capabilities: { scan: { input: z.number(), output: z.string() } },
  });
  const scanned: number[] = [];
  await (await meshes.join()).host(Scans, { scan: (page) => `${scanned.push(page)}`.padEnd(5e5) });
  let tries = 0;
  const { task } = await shop(async (mesh, n, context) => {
    await mesh.agents.waitFor(Scans);
    const scanAll = () =>
      context.effect(["scan"], async () => {
        let sum = 0;
        for (let page = 1; page <= 12; page++) sum += Number(await mesh.get(Scans).scan(page));
        failIf(++tries === 1);
        return sum;
      });
    return [await scanAll().catch(scanAll), n];
  });
  expect([await task.result(), scanned.length]).toEqual([[78, 2], 12]);
});

test("a node sends changed content at the retry of its run, and not at its own", async () => {
  const { mesh, debits, task } = await shop(() => null);
  await task.result();
  let executions = 0;
  const pay = async () => {
    await mesh.get(Bank).debit(Math.min(++executions, 2));
    failIf(executions === 1);
    return {};
  };
  const graph = new StateGraph({ count: z.number() }, { name: "till" })
    .addNode("pay", pay, { retry: { ...durable.retry, when: () => true } })
    .addEdge(START, "pay")
    .addEdge("pay", END)
    .compile();
  await hostGraph(mesh, graph);
  const till = remoteGraph(mesh, graph);
  await expect(till.invoke({ count: 0 }, { thread: "t" })).rejects.toThrow("content differs");
  expect(debits).toEqual([1]);
  await till.invoke(null, { thread: "t" });
  expect(debits).toEqual([1, 2]);
});

test("a follower repeats a call without an answer at the retry of its dead letter", async () => {
  const { mesh, debits, task } = await shop(() => null);
  await task.result();
  const sales = mesh.journal(journal("sales", { events: { sold: z.number() } }));
  let [executions, isDone] = [0, false];
  const pay = async ({ data }: { data: number }) => {
    await mesh.get(Bank).debit(data, { timeout: ++executions === 1 ? 400 : 10_000 });
    isDone = true;
  };
  await sales.follow(pay, { name: "till" });
  await sales.append("ada", { type: "sold", data: 900 });
  const { deadLetters } = mesh.tasks;
  await expect.poll(() => deadLetters.list(), { timeout: 20_000 }).toHaveLength(1);
  expect(debits).toEqual([900]);
  await deadLetters.retry((await deadLetters.list())[0]!.id);
  await expect.poll(() => isDone, { timeout: 20_000 }).toBe(true);
  expect(debits).toEqual([900, 900]);
});

test("a follower without a name ends at a refused send, and can be started there again", async () => {
  const { mesh, debits, task } = await shop(() => null);
  await task.result();
  const sales = mesh.journal(journal("refunds", { events: { sold: z.number() } }));
  let executions = 0;
  const pay = async () => {
    await mesh.get(Bank).debit(++executions);
    failIf(executions === 1);
  };
  const following = await sales.follow(pay);
  await sales.append("ada", { type: "sold", data: 1 });
  await expect(following.ended).rejects.toThrow("may be a repeat");
  await (
    await sales.follow(pay)
  ).caughtUp;
  expect(debits).toEqual([1, 3]);
}, 15_000);
