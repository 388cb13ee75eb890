import { jetstreamManager } from "@nats-io/jetstream";
import { agent, topic } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { startWire } from "../chaos/sweep/wire.ts";
import { gate, silent, useMeshes } from "../support/mesh.ts";

const meshes = useMeshes();
const Entry = z.object({ account: z.string(), n: z.number() });
const Entries = topic("entries.{account}", { schema: Entry, durable: true });
const Ledger = agent("ledger", { capabilities: { book: { on: Entries } } });
const patient = { timeout: 30_000 };
const STATES = ["never stored", "queued", "finished"] as const;
const isTask = (subject: string) => subject.startsWith(`${meshes.name}.task.ledger.book.normal.`);

/** Kills a dispatcher before it has confirmed the task of event 1, and publishes event 2. */
async function leaveUnconfirmed(state: (typeof STATES)[number]) {
  const [mesh, handled, sent] = [await meshes.join(), [] as number[], gate()];
  const { streams } = await jetstreamManager(await meshes.nats());
  const [queue, log] = [`${meshes.name}-tasks`, `${meshes.name}.task.ledger.book.on.`];
  const queued = async () => {
    const { subjects = {} } = (await streams.info(queue, { subjects_filter: ">" })).state;
    return Object.keys(subjects).filter(isTask).length;
  };
  let tasks = 0;
  using wire = await startWire(meshes.broker.url, (direction, subject) => {
    if (direction === "gets") return undefined;
    if (isTask(subject) && ++tasks === 2) sent.open();
    const isEntry = subject.startsWith(log) && !subject.includes(".receipt.");
    const isLost = isEntry || (isTask(subject) && state === "never stored");
    return tasks >= 2 && isLost ? Promise.resolve("drop") : undefined;
  });
  await using doomed = await connect({ servers: wire.url, mesh: meshes.name, log: silent });
  await doomed.host(Ledger, { book: ({ n }) => void handled.push(n) }, { drainTimeout: "10ms" });
  await mesh.publish(Entries, { account: "b", n: 0 });
  await expect.poll(async () => [handled, await queued()], patient).toEqual([[0], 0]);
  if (state === "queued") await mesh.topics.pause(Entries, "ledger.book");
  await mesh.publish(Entries, { account: "a", n: 1 });
  await sent.opened;
  await expect.poll(() => handled, patient).toEqual(state === "finished" ? [0, 1] : [0]);
  await expect.poll(queued, patient).toBe(state === "queued" ? 1 : 0);
  wire.close();
  const open = {
    pending: Number(state === "never stored"),
    ackPending: Number(state === "queued"),
  };
  expect(await mesh.topics.lag(Entries)).toMatchObject([open]);
  await mesh.publish(Entries, { account: "a", n: 2 });

  const revision = async () => (await streams.getMessage(queue, { last_by_subj: `${log}*` }))!.seq;
  let isFenced: boolean | undefined;
  /** The revision of the log when the successor has first read it. */
  let read = Infinity;
  const successor = await startWire(meshes.broker.url, (direction, subject) => {
    if (read === Infinity && subject.endsWith(`DIRECT.GET.${queue}`))
      return revision().then((now) => ((read = now), "pass"));
    const isLookup = direction === "sends" && subject.endsWith(`MSG.GET.${meshes.name}-results`);
    if (read === Infinity || !isLookup) return undefined;
    return revision().then((now) => ((isFenced ??= now > read), "pass"));
  });
  return {
    mesh,
    handled,
    url: successor.url,
    /** Resolves when the listener has no open event. */
    async settle() {
      if (state === "queued") {
        await vi.waitUntil(async () => (await revision()) > read, patient);
        await mesh.topics.resume(Entries, "ledger.book");
      }
      const none = { ackPending: 0, pending: 0, expired: 0 };
      await expect.poll(() => mesh.topics.lag(Entries), patient).toMatchObject([none]);
      // Otherwise a task that is still on its way could be stored after the successor has missed it.
      expect(isFenced).toBe(true);
    },
    [Symbol.dispose]: () => successor[Symbol.dispose](),
  };
}

describe.each(STATES)(
  "the event of an unconfirmed task that was %s",
  { timeout: 120_000 },
  (state) => {
    test("is handled once, also after a rewind behind it and by a host that gathers", async () => {
      using left = await leaveUnconfirmed(state);
      await left.mesh.topics.rewind(Entries, "ledger.book", { sequence: 3 });
      await using mesh = await connect({ servers: left.url, mesh: meshes.name, log: silent });
      const on = { topic: Entries, gather: true } as const;
      await mesh.host(agent("ledger", { capabilities: { book: { on } } }), {
        book: (entries) => void left.handled.push(...entries.map(({ n }) => n)),
      });
      await left.settle();
      await expect.poll(() => left.handled, patient).toEqual([0, 1, 2]);
    });
  },
);
