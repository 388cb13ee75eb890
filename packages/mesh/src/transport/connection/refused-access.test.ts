import { setImmediate as turn } from "node:timers/promises";
import { agent, journal, state, topic } from "@plexus/core";
import type { ConnectOptions, Mesh } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { connect } from "../../mesh.ts";
import { Account, hostAccounts } from "../../../../../test/support/account.ts";
import { metric, silent } from "../../../../../test/support/mesh.ts";

const number = z.number();
const Desk = agent("desk", {
  capabilities: {
    quote: { input: number, output: number },
    settle: { input: number, output: number, durable: true },
  },
});
const desk = { quote: (n: number) => n + 1, settle: (n: number) => n * 2 };
const Ticks = topic("ticks", { schema: number });
const Bars = topic("bars.{symbol}", { schema: z.object({ symbol: z.string() }) });
const Fills = topic("fills", { schema: number, durable: true });
const Ledger = journal("ledger", { events: { booked: number } });
const Flags = state("flags", { schema: z.boolean() });
const REFUSED_MS = 4_500; // below the 5 s after which a request to the broker times out

type Allowed = string | { allow?: string[]; deny?: string[] };

/** A broker where `admin` may do everything and `clerk` what the test says. */
async function brokerFor(permissions: { publish?: Allowed; subscribe?: Allowed }) {
  const config = {
    authorization: {
      users: [
        { user: "admin", password: "a" },
        {
          user: "clerk",
          password: "c",
          permissions: { publish: ">", subscribe: ">", ...permissions },
        },
      ],
    },
  };
  const broker = await startBroker({ config });
  const opened: Mesh[] = [];
  const join = async (user: "admin" | "clerk", options: ConnectOptions = {}): Promise<Mesh> => {
    const password = user === "admin" ? "a" : "c";
    const common = { servers: broker.url, user, password, name: user, http: false, log: silent };
    const mesh = await connect({ ...common, ...options } as ConnectOptions);
    opened.push(mesh);
    return mesh;
  };
  return {
    broker,
    join,
    async [Symbol.asyncDispose]() {
      await Promise.all(opened.map((mesh) => mesh.close()));
      await broker[Symbol.asyncDispose]();
    },
  };
}

/** What refuses an operation, which must not take long to say so. */
async function refusal(work: Promise<unknown>): Promise<{ code: string; message: string }> {
  const began = performance.now();
  const outcome = await work.then(
    () => ({ code: "none", message: "it succeeded" }),
    (error: { code: string; message: string }) => error,
  );
  expect(performance.now() - began).toBeLessThan(REFUSED_MS);
  return outcome;
}

const deny = (...subjects: string[]) => ({ allow: [">"], deny: subjects });

test("who may not call, submit, command or publish is told at once, with what to permit", async () => {
  const denied = ["rpc", "task", "cmd", "evt", "journal", "state"].map(
    (kind) => `plexus.${kind}.>`,
  );
  await using site = await brokerFor({ publish: deny(...denied) });
  const admin = await site.join("admin");
  await admin.host(Desk, desk);
  await hostAccounts(admin);
  const clerk = await site.join("clerk");
  await clerk.agents.waitFor(Desk);
  const refused: [attempt: () => Promise<unknown>, what: string, permit: string][] = [
    [() => clerk.get(Desk).quote(1), "call desk.quote", "plexus.rpc.desk.>"],
    [() => clerk.submit(Desk, "settle", 1), "submit tasks of desk.settle", "plexus.task.desk.>"],
    [
      () => clerk.get(Account, "ada").deposit({ cents: 1, note: "" }),
      "call account.deposit",
      "plexus.rpc.account.>",
    ],
    [() => clerk.publish(Ticks, 1), "publish to topic ticks", "plexus.evt.ticks"],
    [() => clerk.publish(Fills, 1), "publish to topic fills", "plexus.evt.fills"],
    [
      () => clerk.journal(Ledger).append("k", { type: "booked", data: 1 }),
      "append to journal ledger",
      "plexus.journal.ledger.>",
    ],
    [() => clerk.state(Flags).set("up", true), "change state flags", "plexus.state.flags.>"],
  ];
  for (const [attempt, what, permit] of refused) {
    const { code, message } = await refusal(attempt());
    expect(`${code}: ${message}`).toContain(
      `UNAUTHORIZED: This user of the broker may not ${what}`,
    );
    expect(message).toContain(permit);
  }
});

test("who may not host or subscribe is told so, and no process is sent there", async () => {
  await using site = await brokerFor({ subscribe: deny("plexus.rpc.>", "plexus.evt.>") });
  const admin = await site.join("admin");
  const clerk = await site.join("clerk");
  expect(await refusal(clerk.host(Desk, desk))).toMatchObject({
    code: "UNAUTHORIZED",
    message: expect.stringContaining("may not host desk"),
  });
  expect(await refusal(hostAccounts(clerk))).toMatchObject({
    code: "UNAUTHORIZED",
    message: expect.stringContaining("may not host account"),
  });
  expect(await refusal(clerk.subscribe(Ticks, () => 0))).toMatchObject({
    code: "UNAUTHORIZED",
    message: expect.stringContaining("may not subscribe to topic ticks"),
  });
  expect(admin.agents()).toEqual([]);
});

test("who may not read whether a task has ended cannot host what is submitted", async () => {
  await using site = await brokerFor({ publish: deny("$JS.API.STREAM.MSG.GET.plexus-results") });
  await site.join("admin");
  const clerk = await site.join("clerk");
  expect(await refusal(clerk.host(Desk, desk))).toMatchObject({
    code: "UNAUTHORIZED",
    message: expect.stringContaining("publish on $JS.API.STREAM.MSG.GET.plexus-results"),
  });
});

test("an event that is refused on one subject does not hold up the others of its topic, and is counted", async () => {
  await using site = await brokerFor({ publish: deny("plexus.evt.bars.msft", "$SYS.>") });
  const errors: unknown[] = [];
  const log = { ...silent, error: (fields: object) => void errors.push(fields) };
  const clerk = await site.join("clerk", { log });
  for (let n = 0; n < 100; n++) await clerk.publish(Bars, { symbol: `s${n}` });
  await clerk.publish(Bars, { symbol: "msft" }); // so many subjects have passed, and the user may not ask for its permissions
  const lost = () => metric(clerk, "plexus_events_lost_total", { reason: "unauthorized" });
  await expect.poll(lost).toBe(1);
  expect(await refusal(clerk.publish(Bars, { symbol: "msft" }))).toMatchObject({
    code: "UNAUTHORIZED",
  });
  await clerk.publish(Bars, { symbol: "aapl" });
  expect(await lost()).toBe(2);
  expect(errors).toEqual([]);
});

test.each([
  deny("plexus.evt.quotes.lse.>"),
  { allow: ["$JS.>", "$SYS.REQ.USER.INFO", "plexus.ctl.>", "plexus.evt.quotes.nyse.*"] },
])(
  "behind many subjects, the first refused event is told, and others do not wait: %j",
  async (publish) => {
    const Quotes = topic("quotes.{venue}.{n}", {
      schema: z.object({ venue: z.string(), n: number }),
    });
    await using site = await brokerFor({ publish });
    const clerk = await site.join("clerk");
    const quote = (venue: string, n: number) => clerk.publish(Quotes, { venue, n });
    for (let n = 0; n < 150; n++) await quote("nyse", n);
    await expect(quote("lse", 1)).rejects.toMatchObject({ code: "UNAUTHORIZED" });
    expect(await Promise.race([quote("nyse", 150), turn("waited")])).toBeUndefined();
  },
);

test("leases and locks that may not be taken, or not be waited for, are refused", async () => {
  await using site = await brokerFor({
    publish: deny("$KV.plexus-leases.secret", "$KV.plexus-leases.lock.>"),
    subscribe: deny("plexus.lease.held"),
  });
  const admin = await site.join("admin");
  await admin.lease("held");
  const clerk = await site.join("clerk");
  expect(await refusal(clerk.lease("secret"))).toMatchObject({
    code: "UNAUTHORIZED",
    message: expect.stringContaining("may not take lease secret"),
  });
  expect(await refusal(clerk.lock("books", { intent: "close them" }))).toMatchObject({
    code: "UNAUTHORIZED",
    message: expect.stringContaining("may not take lock books"),
  });
  expect(await refusal(clerk.lease("held"))).toMatchObject({
    code: "UNAUTHORIZED",
    message: expect.stringContaining("may not wait for lease held"),
  });
  await (await clerk.lease("free")).release();
});

test("who may not make streams uses those that exist, and is told which are missing", async () => {
  await using site = await brokerFor({
    publish: deny("$JS.API.STREAM.CREATE.>", "$JS.API.STREAM.UPDATE.>"),
  });
  const admin = await site.join("admin");
  await admin.host(Desk, desk);
  await (await admin.submit(Desk, "settle", 1)).result();
  await admin.publish(Fills, 1);
  const clerk = await site.join("clerk");
  expect(await (await clerk.submit(Desk, "settle", 2)).result()).toBe(4);
  await clerk.publish(Fills, 2);
  const { code, message } = await refusal(clerk.state(Flags).set("up", true));
  expect(code).toBe("UNAUTHORIZED");
  expect(message).toContain("plexus-state-flags");
  expect(message).toContain("$JS.API.STREAM.CREATE.plexus-state-flags");
});

test("a user without JetStream's API, the registry or answers cannot join, and learns why at once", async () => {
  const cases = [
    [{ publish: deny("$JS.API.>") }, "use JetStream"],
    [{ publish: deny("$JS.API.CONSUMER.CREATE.KV_plexus-registry.>") }, "KV_plexus-registry"],
    [{ subscribe: deny("_INBOX.>") }, "receive answers"],
  ] as const;
  for (const [permissions, what] of cases) {
    await using site = await brokerFor(permissions);
    await site.join("admin");
    const { code, message } = await refusal(site.join("clerk"));
    expect(code).toBe("UNAUTHORIZED");
    expect(message).toContain(what);
  }
});

test("what only tapListeners and other tools need may be refused without harm", async () => {
  await using site = await brokerFor({ subscribe: deny("plexus.tap", "$SRV.>") });
  const errors: unknown[] = [];
  const log = { ...silent, error: (fields: object) => void errors.push(fields) };
  const clerk = await site.join("clerk", { log });
  await clerk.host(Desk, desk);
  expect(await clerk.get(Desk).quote(1)).toBe(2);
  expect(errors).toEqual([]);
});
