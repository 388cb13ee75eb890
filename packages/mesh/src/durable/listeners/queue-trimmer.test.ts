import { agent, topic } from "@plexus/core";
import { startBroker } from "@plexus/testing";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { gate, silent, upTo } from "../../../../../test/support/mesh.ts";
import { connect } from "../../mesh.ts";
import { sessions } from "../../session-of.ts";
import { WritePace } from "../../transport/streams/write-pace.ts";
import { LateAck } from "../tasks/workers/delayed-ack.ts";
import { TaskRun } from "../tasks/workers/run.ts";
import { queuedSubjects } from "./task-lists.ts";

const Parcels = topic("parcels.{id}", { schema: z.object({ id: z.string() }), durable: true });
const Depot = agent("depot", { capabilities: { scan: { on: Parcels } } });
const PATIENT = { timeout: 20_000 };

test("finished tasks leave the queue in a purge, which spares running and waiting ones", async () => {
  onTestFinished(() => void vi.restoreAllMocks());
  vi.spyOn(WritePace.prototype, "pays").mockImplementation((writes) => writes >= 16);
  vi.spyOn(TaskRun.prototype, "acknowledge").mockReturnValue(); // as if the broker were far behind
  await using broker = await startBroker();
  await using mesh = await connect({ servers: broker.url, http: false, log: silent });
  const tasks = sessions.get(mesh)!.tasks.services("depot");
  vi.spyOn(tasks.store, "dequeue").mockResolvedValue(); // the sweep removes tasks one by one
  const gates = { early: gate(), late: gate() };
  const scanned: string[] = [];
  async function scan({ id }: { id: string }): Promise<void> {
    await gates[id.startsWith("early") ? "early" : "late"].opened;
    scanned.push(id);
  }
  await mesh.host(Depot, { scan }, { taskConcurrency: 20 });
  const queued = async () => (await queuedSubjects(tasks, "depot", "scan")).length;
  const publish = (name: string, count: number) =>
    Promise.all(upTo(count).map((n) => mesh.publish(Parcels, { id: name + n })));

  await publish("early", 70);
  await expect.poll(queued, PATIENT).toBe(70);
  await publish("late", 80);
  await expect.poll(queued, PATIENT).toBe(150);
  gates.early.open();
  // A purge in mid-work may leave a rest that is too small for another.
  await expect.poll(queued, PATIENT).toBeLessThanOrEqual(150 - 64);
  expect(await queued()).toBeGreaterThanOrEqual(80);
  gates.late.open();
  await expect.poll(() => scanned.length, PATIENT).toBe(150);
  expect(new Set(scanned).size).toBe(150);
}, 60_000);

test("on a slow disk, a busy host holds a bounded number of acks for a purge, and sends them when it drains", async () => {
  onTestFinished(() => void vi.restoreAllMocks());
  vi.spyOn(WritePace.prototype, "pays").mockImplementation((writes) => writes >= 64);
  vi.spyOn(WritePace.prototype, "slowMs", "get").mockReturnValue(60_000); // so every host is busy
  const [ended, acks] = [
    vi.spyOn(LateAck.prototype, "afterPurge"),
    vi.spyOn(LateAck.prototype, "send"),
  ];
  await using broker = await startBroker();
  await using mesh = await connect({ servers: broker.url, http: false, log: silent });
  const tasks = sessions.get(mesh)!.tasks.services("depot");
  const queued = async () => (await queuedSubjects(tasks, "depot", "scan")).length;
  const held: number[] = [];
  const scan = () => void held.push(ended.mock.calls.length - acks.mock.calls.length);
  const host = await mesh.host(Depot, { scan }, { taskConcurrency: 100 });
  async function handle(from: number, to: number): Promise<void> {
    for (let n = from; n < to; n++) {
      await mesh.publish(Parcels, { id: `p${n}` });
      await expect.poll(() => ended.mock.calls.length, { ...PATIENT, interval: 1 }).toBe(n + 1);
    }
  }

  await handle(0, 50);
  expect(Math.max(...held)).toBeGreaterThan(1); // the usual late ack is one
  expect(Math.max(...held)).toBeLessThanOrEqual(32 + 1);
  await host.drain();
  expect(acks).toHaveBeenCalledTimes(50);
  await expect.poll(queued, PATIENT).toBe(0);

  // Without any ack, fewer tasks than usual are worth a purge.
  vi.spyOn(tasks.store, "dequeue").mockResolvedValue();
  acks.mockReturnValue();
  await mesh.host(Depot, { scan }, { taskConcurrency: 100 });
  await handle(50, 80);
  await expect.poll(queued, PATIENT).toBeLessThan(20);
}, 60_000);
