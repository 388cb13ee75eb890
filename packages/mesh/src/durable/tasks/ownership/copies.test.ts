import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { headers } from "@nats-io/transport-node";
import { KINDS, agent } from "@plexus/core";
import { startProxy } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { gate, useMeshes } from "../../../../../../test/support/mesh.ts";
import { scaled } from "../../../../../../test/support/time.ts";
import { envelopeBytes, readEnvelope } from "../../../runtime/stored-envelope.ts";
import { RECHECK, taskFields } from "../message.ts";

const meshes = useMeshes();

const durable = { retry: { attempts: 3, first: 5, max: 20 }, ackWait: scaled(1_500) } as const;
const Till = agent("till", {
  capabilities: { charge: { input: z.number(), output: z.number(), durable } },
});
const SOON = { timeout: 20_000 };

/** Submits a task while there is no host, and reads its message from the queue. */
async function submit() {
  const task = await (await meshes.join()).submit(Till, "charge", 7);
  const nats = await meshes.nats();
  const { streams } = await jetstreamManager(nats);
  const state = async (name: string) => (await streams.info(`${meshes.name}-${name}`)).state;
  const queued = (await streams.getMessage(`${meshes.name}-tasks`, { seq: 1 }))!;
  return { task, queued, state, js: jetstream(nats) };
}

test("of two queued messages of one task, as an earlier release leaves them in a cluster, only one runs", async () => {
  const { task, queued, state, js } = await submit();
  const repeat = headers();
  repeat.set(RECHECK, "1");
  await js.publish(queued.subject, queued.data, { headers: repeat });
  const paid = gate();
  let charges = 0;
  for (const host of [await meshes.join(), await meshes.join()]) {
    const pay = async (): Promise<number> => (charges++, await paid.opened, 7);
    const charge = (
      _: number,
      context: { effect: (name: string, run: typeof pay) => Promise<number> },
    ) => context.effect("pay", pay);
    await host.host(Till, { charge }, { taskConcurrency: 1 });
  }
  // A host that gives a delivery back leaves a note among the effects.
  await expect
    .poll(async () => charges + (await state("effects")).messages, SOON)
    .toBeGreaterThan(1);
  paid.open();
  expect(await task.result()).toBe(7);
  await expect.poll(async () => (await state("tasks")).messages, SOON).toBe(0);
  expect(charges).toBe(1);
});

test("a submission that arrives long after its repeat has ended does not run", async () => {
  const { task, queued, state, js } = await submit();
  let executions = 0;
  await (await meshes.join()).host(Till, { charge: (amount) => (executions++, amount) });
  await task.result();
  const first = readEnvelope(queued.data);
  const sentAt = first.sentAt - 12_000_000;
  const late = { ...taskFields(first), kind: KINDS.task_delegation, id: task.id, seq: 1, sentAt };
  await js.publish(queued.subject, envelopeBytes(late));
  await expect.poll(async () => (await state("tasks")).messages, SOON).toBe(0);
  expect(executions).toBe(1);
});

test("a retry whose confirmation is lost is not queued again once it is due", async () => {
  const { task, state } = await submit();
  await using proxy = await startProxy({ target: meshes.broker.url });
  const host = await meshes.join({ servers: proxy.url });
  await host.host(Till, {
    charge: (amount, { attempt }) => {
      if (attempt === 2) proxy.hold("toClient");
      if (attempt < 3) throw new Error("The bank is busy.");
      return amount;
    },
  });
  const written = 1 + 2 + 2; // each retry is a schedule, and the message that the broker makes of it
  await expect.poll(async () => (await state("tasks")).last_seq, SOON).toBe(written);
  await proxy.cut();
  await proxy.heal();
  expect(await task.result()).toBe(7);
  await host.close();
  expect((await state("tasks")).last_seq).toBe(written);
});

test("a host does not search the queue for a copy of a task with a key and any input", async () => {
  const mesh = await meshes.join();
  const task = await mesh.submit(Till, "charge", 7, { key: "once", anyInput: true });
  const nats = await meshes.nats();
  const searches: string[] = [];
  nats.subscribe(`$JS.API.STREAM.MSG.GET.${meshes.name}-tasks`, {
    callback: (_, request) => void searches.push(request.string()),
  });
  await nats.flush();
  const began = gate();
  await mesh.host(Till, { charge: (amount) => (began.open(), amount) });
  await began.opened;
  await nats.flush();
  expect(searches.filter((search) => search.includes(task.id))).toEqual([]);
});
