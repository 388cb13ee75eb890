import {
  FrameWriter,
  Identity,
  KINDS,
  Sealer,
  TrustAuthority,
  agent,
  encodePayload,
  journal,
  readFrame,
  state,
  topic,
  type EnvelopeFields,
} from "@plexus/core";
import type { Msg, NatsConnection } from "@nats-io/transport-node";
import { seededRandom } from "@plexus/testing";
import { describe, expect, it } from "vitest";
import { z } from "zod";
import { gate, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import { sized } from "../../../../../test/support/size.ts";
import { TrustedMesh, rejections } from "../../../../../test/support/trusted.ts";

const meshes = useMeshes();
const text = { input: z.string(), output: z.string() };
const Bank = agent("bank", { capabilities: { pay: { ...text, durable: true }, close: text } });
const Orders = topic("orders.{desk}", { schema: z.object({ desk: z.string(), what: z.string() }) });
let ids = 0;

function frame(value: unknown, fields: Partial<EnvelopeFields> = {}): Uint8Array {
  const writer = new FrameWriter();
  const head = { kind: KINDS.request, id: `m${ids++}`, sender: "ada-000000", name: "pay" } as const;
  writer.write({ ...head, sentAt: Date.now() * 1_000, payload: encodePayload(value), ...fields });
  return writer.take().slice();
}

/** Seals as a process would whose clock is off by so much. */
function sealerOf(identity: string, offMs = 0): (subject: string, data: Uint8Array) => Buffer {
  const sealer = new Sealer(Identity.read(identity)!, () => Date.now() + offMs);
  return (subject, data) =>
    Buffer.from(sealer.seal(sealer.channels.of(subject)!, { data }) as Uint8Array);
}

async function record(nats: NatsConnection, pattern: string): Promise<Msg[]> {
  const messages: Msg[] = [];
  nats.subscribe(pattern, {
    callback: (_, one) => void (one.data.length > 0 && messages.push(one)),
  });
  await nats.flush();
  return messages;
}

async function openBank(trusted: TrustedMesh) {
  const host = await trusted.join("host");
  const executed: string[] = [];
  const run = (what: string): string => (executed.push(what), what);
  const { info } = await host.host(Bank, { pay: run, close: run }, { queue: 10_000 });
  await host.subscribe(Orders, ({ what }) => void run(what));
  return { host, executed, pay: `${trusted.name}.rpc.bank.pay.i.${info.instance}` };
}

describe("a broker that is not trusted", () => {
  it.each(["signed", "confidential"] as const)(
    "gets none of many mutated, replayed, reordered or re-addressed messages executed: %s",
    async (protection) => {
      await using trusted = new TrustedMesh(meshes.broker.url, { protection });
      const { host, executed, pay } = await openBank(trusted);
      const seal = sealerOf(trusted.authority.issue("ada", "all"));
      const nats = await meshes.nats();
      const random = seededRandom(18);
      const below = (count: number): number => Math.floor(random() * count);
      const orders = `${trusted.name}.evt.orders.a`;

      const rounds = sized(100, 500);
      for (const round of upTo(rounds)) {
        const isCall = round % 2 === 0;
        const subject = isCall ? pay : orders;
        const fresh = (what = "evil"): Buffer =>
          seal(subject, isCall ? frame(what) : frame({ desk: "a", what }, { kind: KINDS.event }));
        const [overtaken, good] = [fresh(), fresh("good")];
        const unsent = fresh(); // so that only the change can be why it is refused
        const flipped = (): Buffer => {
          const at = below(unsent.length);
          return Buffer.from(unsent).fill(unsent[at]! ^ (1 << below(8)), at, at + 1);
        };
        const cut = unsent.subarray(0, 1 + below(unsent.length - 1));
        const longer = Buffer.concat([unsent, frame("evil")]);
        const spliced = Buffer.concat([unsent.subarray(0, -64), good.subarray(-64)]);
        for (const data of [good, good, overtaken, cut, longer, spliced, ...upTo(3).map(flipped)])
          nats.publish(subject, data);
        nats.publish(isCall ? pay.replace(".pay.", ".close.") : orders.replace(/a$/, "b"), unsent);
        nats.publish(pay, unsent, { reply: "_INBOX.elsewhere" });
        if (round % 50 === 0) await nats.flush();
      }

      const total = async (): Promise<number> =>
        Object.values(await rejections(host)).reduce((a, b) => a + b, 0);
      await expect.poll(total).toBe(10 * rounds);
      expect(await rejections(host)).toMatchObject({ replayed: 2 * rounds });
      expect(await host.get(Bank).pay("good")).toBe("good");
      expect(executed).toEqual(upTo(rounds + 1).map(() => "good"));
    },
  );

  it("gets nothing executed that is forged, old, beyond a role or in another's name", async () => {
    const roles = { payer: { "agent:bank": "write" } } as const;
    await using trusted = new TrustedMesh(meshes.broker.url, { roles });
    const { authority } = trusted;
    const { host, executed, pay } = await openBank(trusted);
    const sealers = {
      forged: sealerOf(TrustAuthority.create(trusted.name, { roles }).issue("ada", "payer")),
      late: sealerOf(authority.issue("ada", "all"), -60_000),
      expired: sealerOf(authority.issue("ada", "all", Date.now() - 1), -20_000),
      revoked: sealerOf(authority.issue("eve", "all")),
      forbidden: sealerOf(authority.issue("ada", "payer")),
      impersonated: sealerOf(authority.issue("bob", "all")),
      unsigned: (_subject: string, data: Uint8Array) => data,
    };
    const messages = Object.values(sealers).map((seal) => seal(pay, frame("evil")));
    authority.revoke("eve");
    authority.configure({ roles: { ...authority.policy.roles, payer: { "agent:bank": "read" } } });
    await trusted.push();
    const nats = await meshes.nats();
    for (const data of messages) nats.publish(pay, data);
    const oneEach = Object.fromEntries(Object.keys(sealers).map((reason) => [reason, 1]));
    await expect.poll(() => rejections(host)).toEqual(oneEach);
    expect(executed).toEqual([]);
  });

  it("cannot answer a call, also not on a subject that needs no signature", async () => {
    await using trusted = new TrustedMesh(meshes.broker.url);
    const [host, nats, answer] = [await trusted.join("host"), await meshes.nats(), gate()];
    await host.host(Bank, { pay: () => answer.opened.then(() => "true"), close: () => "" });
    const requests = await record(nats, `${trusted.name}.rpc.>`);
    const ada = await trusted.join("ada");
    const paid = ada.get(Bank).pay("it");
    await expect.poll(() => requests).toHaveLength(1);
    const { reply = "", data } = requests[0]!;
    const start = Buffer.from(data).lastIndexOf(Buffer.of(10, 0x9f, 1, 1)) + 1;
    readFrame(data.subarray(start, -64), ({ id }) => {
      for (const to of [reply, reply.split("^")[0]!])
        nats.publish(to, frame("false", { id, kind: KINDS.response }));
    });
    await expect.poll(() => rejections(ada)).toEqual({ unsigned: 2 });
    answer.open();
    expect(await paid).toBe("true");
  });

  it("cannot have a task executed again, or under another id", async () => {
    await using trusted = new TrustedMesh(meshes.broker.url, { isolated: false });
    const { host, executed } = await openBank(trusted);
    const nats = await meshes.nats();
    const tasks = await record(nats, `${trusted.name}.task.>`);
    await (await host.submit(Bank, "pay", "once")).result();
    await nats.flush();
    const { subject, data } = tasks[0]!;
    await nats.request(subject, data);
    await nats.request(`${subject}X`, data);
    await expect
      .poll(async () => JSON.stringify(await host.tasks.deadLetters.list()))
      .toMatch(/signature does not match/);
    await (await host.submit(Bank, "pay", "next")).result();
    expect(executed).toEqual(["once", "next"]);
  });

  it("cannot move a state's value to another key, or repeat a journal's record", async () => {
    await using trusted = new TrustedMesh(meshes.broker.url);
    const [ada, nats] = [await trusted.join("ada"), await meshes.nats()];
    const written = await record(nats, `${trusted.name}.*.books.>`);
    const limits = ada.state(state("books", { schema: z.number() }));
    const ledger = ada.journal(journal("books", { events: { paid: z.number() } }));
    await limits.set("a", 1);
    await ledger.append("a", { type: "paid", data: 1 });
    await nats.flush();
    const [value, event] = written as [Msg, Msg];
    const moved = await nats.request(value.subject.replace(/a$/, "b"), value.data);
    await nats.request(event.subject, event.data);
    await expect(limits.get("b")).rejects.toMatchObject({ code: "UNTRUSTED" });
    await limits.compareAndSwap("b", moved.json<{ seq: number }>().seq, 2);
    expect((await limits.get("b"))?.value).toBe(2);
    await expect(Array.fromAsync(ledger.read())).rejects.toThrow(/has arrived before/);
  });
});
