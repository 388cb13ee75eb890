import { agent, canaryTakes, entity, role, sleep } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { END, START, StateGraph, graphContract, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { fired, gate, inTurn, silent, upTo } from "../../support/mesh.ts";
import { ownsAtLeast } from "../../support/moving-work.ts";
import { startSecured } from "../../support/secured.ts";

const desk = (version: string) =>
  agent("desk", {
    version,
    capabilities: { work: { input: z.null(), output: z.string(), durable: true } },
  });
const Desk = desk("1.0.0");
const CANARY_ROLES = [
  role("worker", { hosts: [Desk] }),
  role("submitter", { submits: [Desk] }),
  role("operator", { operates: ["halt"] }),
];

test("hosts and submitters follow a share without a further right, and cannot set one", async () => {
  await using site = await startSecured(CANARY_ROLES, { log: silent });
  const canary = { agent: "desk", version: "2.0.0", share: 0.4 };
  await (await site.join("operator", "operator")).canaries.set(Desk, canary);
  const worker = await site.join("worker", "worker");
  for (const version of ["1.0.0", "2.0.0"])
    await worker.host(desk(version), { work: () => version });
  const submitter = await site.join("submitter", "submitter");
  const keys = upTo(12).map(String);
  const tasks = await Promise.all(keys.map((key) => submitter.submit(Desk, "work", null, { key })));
  const wanted = keys.map((key) => (canaryTakes(canary, key, Math.random) ? "2.0.0" : "1.0.0"));
  expect(new Set(wanted).size).toBe(2);
  expect(await Promise.all(tasks.map((task) => task.result()))).toEqual(wanted);
  for (const { canaries } of [worker, submitter]) {
    await expect(canaries.end(Desk)).rejects.toThrow('operates: ["halt"]');
  }
});

const spec = { input: z.object({ n: z.number(), text: z.string() }), output: z.number() };
const Index = agent("index", {
  capabilities: {
    add: { ...spec, durable: { flow: { concurrency: 1 } } },
    rebuild: { ...spec, durable: { flow: { singleton: "cancel" } } },
  },
});

test("flow control needs no right but to host and to submit, also for large and encrypted tasks", async () => {
  const roles = [role("indexer", { hosts: [Index] }), role("client", { submits: [Index] })];
  await using secured = await startSecured(roles, { protection: "confidential", log: silent });
  const [host, client] = [
    await secured.join("host", "indexer"),
    await secured.join("app", "client"),
  ];
  const [held, rebuilding, began] = [gate(), gate(), [] as number[]];
  await host.host(Index, {
    add: ({ n, text }) => (began.push(n), held.opened.then(() => text.length)),
    async rebuild({ n }, { signal }) {
      rebuilding.open();
      if (n === 0) await fired(signal);
      return n;
    },
  });
  const lengths = [1, 2, 1_200_000, 3];
  const ids: string[] = [];
  await inTurn(upTo(4), async (n) => {
    const input = { n, text: "x".repeat(lengths[n]!) };
    const task = await client.submit(Index, "add", input, { tenant: "acme" });
    const settled = async () => began.includes(n) || (await task.status()).waitsFor?.code;
    await expect.poll(settled, { timeout: 30_000, interval: 50 }).toBe(n === 0 || "RATE_LIMITED");
    ids.push(task.id);
  });
  held.open();
  expect(await Promise.all(ids.map((id) => client.tasks.get(id).result()))).toEqual(lengths);
  expect(began).toEqual([0, 1, 2, 3]);

  const older = await client.submit(Index, "rebuild", { n: 0, text: "" });
  await rebuilding.opened;
  expect(await (await client.submit(Index, "rebuild", { n: 1, text: "" })).result()).toBe(1);
  await expect(older.result()).rejects.toMatchObject({ code: "CANCELED" });
});

const Claim = entity("claim", {
  state: z.string(),
  initial: "",
  events: { assessed: z.string() },
  fold: { assessed: (_, by) => by },
  commands: { assess: { input: z.null(), output: z.string(), timeout: "50s" } },
  partitions: 2,
});

test("hosts hand slow work over with no right but to host it", async () => {
  const answers = gate();
  let paid = 0;
  const pay = async (host: string): Promise<string> => (paid++, await answers.opened, host);
  const letters = (host: string) =>
    new StateGraph({ by: z.string() }, { name: "letters" })
      .addNode("write", async () => ({ by: await pay(host) }))
      .addEdge(START, "write")
      .addEdge("write", END)
      .compile();
  const clerk = role("clerk", { hosts: [Claim, letters("")] });
  const client = role("client", { commands: [Claim], runs: [letters("")] });
  await using secured = await startSecured([clerk, client], {
    protection: "confidential",
    log: silent,
  });
  const host = async (name: string): Promise<Mesh> => {
    const mesh = await secured.join(name, "clerk");
    await hostGraph(mesh, letters(name));
    await mesh.host(Claim, {
      assess: async (_, context) => (context.emit("assessed", await pay(name)), context.state),
    });
    return mesh;
  };
  const [first, caller] = [await host("first"), await secured.join("caller", "client")];
  const told = upTo(6).flatMap((n) => [
    caller.get(Claim, `claim-${n}`).assess(null),
    remoteGraph(caller, letters(""))
      .invoke({})
      .then(({ output }) => output.by),
  ]);
  await expect.poll(() => paid).toBe(told.length);
  await sleep(500);
  const second = await host("second");
  const closed = first.close();
  await ownsAtLeast(second, Claim, Claim.partitions);
  await ownsAtLeast(second, graphContract("letters"), graphContract("letters").partitions);
  answers.open();
  expect(await Promise.all(told)).toEqual(told.map(() => "first"));
  await closed;
  expect(paid).toBe(told.length);
});
