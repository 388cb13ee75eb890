import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { agent, topic } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { backUpMesh, restoreMesh } from "@plexus/mesh/backup";
import { startBroker, type NodeProcess } from "@plexus/testing";
import { describe, expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../support/mesh.ts";
import { storedValues } from "../support/stored-events.ts";
import { openStore } from "./support/fixtures.ts";
import { start, startHost } from "./support/processes.ts";
import type { OldRelease } from "./support/old-release.ts";

const meshes = useMeshes();
const Invoices = topic("invoices", { schema: z.string(), durable: { dedupe: "1s" } });
const Orders = topic("orders", { schema: z.null(), durable: true });
const Mailer = agent("mailer", {
  capabilities: { mail: { input: z.string(), output: z.void(), durable: true } },
});
const Biller = agent("biller", { capabilities: { bill: { on: Orders } } });
const PAST_DEDUPE_MS = 2_500;

const biller = (...args: string[]) => startHost(meshes, "biller", ...args);

async function submitBill(old: OldRelease): Promise<string> {
  const on = old.core.topic("orders", { schema: z.null(), durable: true });
  const contract = old.core.agent("biller", { capabilities: { bill: { on } } });
  return (await (await old.join()).submit(contract, "bill", null)).id;
}

const invoicesOf = ({ pid }: NodeProcess) => [`a ${pid}`, `b ${pid}`, `c ${pid}`];

/** Lets a host die when it has published the second of its three events. */
async function dieMidway(mesh: Mesh) {
  await using first = await biller("emits", "2", "SIGKILL");
  const task = await mesh.submit(Biller, "bill", null);
  await first.exited;
  const expected = invoicesOf(first);
  await expect.poll(() => storedValues(mesh, Invoices)).toEqual(expected.slice(0, 2));
  return { task, expected };
}

describe("emitted events are stored once and in order", { timeout: 120_000 }, () => {
  test("after a kill and an expired dedupe window", async () => {
    const mesh = await meshes.join();
    const { task, expected } = await dieMidway(mesh);
    await sleep(PAST_DEDUPE_MS);
    await using _ = await biller("emits");
    await task.result();
    expect(await storedValues(mesh, Invoices)).toEqual(expected);
  });

  test("after a restore of a backup that was made between two of them", async () => {
    const { task, expected } = await dieMidway(await meshes.join());
    const folder = await mkdtemp(join(tmpdir(), "plexus-emitted-"));
    onTestFinished(() => rm(folder, { recursive: true }));
    await backUpMesh(meshes.name, folder, { servers: [meshes.broker.url], timeoutMs: 10_000 });
    await using broker = await startBroker();
    await restoreMesh(folder, { servers: [broker.url], timeoutMs: 10_000 });
    await using restored = await meshes.join({ servers: broker.url });
    await using _ = start({ broker, name: meshes.name }, "biller", "emits");
    await restored.tasks.get(task.id).result();
    expect(await storedValues(restored, Invoices)).toEqual(expected);
  });

  test.for([
    ["in its handler", ["0"], "second"],
    ["between two of them", ["1", "SIGSTOP"], "first"],
  ] as const)("if a host that stood still %s wakes up", async ([, args, winner]) => {
    const mesh = await meshes.join();
    await using first = await biller("emits", ...args);
    const task = await mesh.submit(Biller, "bill", null);
    await first.waitForLine("handling", 60_000);
    await using second = await biller("emits");
    await task.result();
    await sleep(PAST_DEDUPE_MS);
    process.kill(first.pid, "SIGCONT");
    await sleep(1_500);
    expect(await storedValues(mesh, Invoices)).toEqual(invoicesOf({ first, second }[winner]));
  });

  test.for(["0.6.0", "0.9.0", "0.10.0"] as const)("from an outbox of %s", async (release) => {
    const { id, expected } = await openStore(meshes, release, "outbox", async (old) => {
      const first = await old.host("biller", "emits", "2", "SIGKILL");
      const [task] = await Promise.all([submitBill(old), first.exited]);
      return { id: task, expected: invoicesOf(first) };
    });
    const mesh = await meshes.join();
    expect(await storedValues(mesh, Invoices)).toEqual(expected.slice(0, 2));
    await biller("emits");
    await mesh.tasks.get(id).result();
    expect(await storedValues(mesh, Invoices)).toEqual(expected);
  });
});

test("a host that finds a packed outbox publishes nothing", { timeout: 120_000 }, async () => {
  const mesh = await meshes.join();
  const [Letters, Copies] = ["letters", "copies"].map((name) =>
    topic(name, { schema: z.string(), durable: true }),
  );
  await using first = start(meshes, "copier", "dies");
  await first.waitForLine("ready", 60_000);
  await mesh.publish(Letters!, "letter".repeat(400));
  await first.exited;
  const completed = async () => (await mesh.tasks.search({ state: "completed" })).total;
  expect(await completed()).toBe(0);
  await using _ = start(meshes, "copier");
  await expect.poll(completed, { timeout: 60_000 }).toBe(1);
  expect(await storedValues(mesh, Copies!)).toHaveLength(1);
});

test.for(["0.5.0", "0.9.0", "0.10.0"] as const)(
  "the follow-ups of a task that %s has begun are not repeated",
  async (release) => {
    const { id, pid } = await openStore(meshes, release, "follow-ups", async (old) => {
      const first = await old.host("biller", "sends", "hangs");
      const [task] = await Promise.all([submitBill(old), first.waitForLine("sent", 60_000)]);
      return { id: task, pid: first.pid };
    });
    const mesh = await meshes.join();
    const mails: string[] = [];
    await mesh.host(Mailer, { mail: (text) => void mails.push(text) });
    await biller("sends");
    await mesh.tasks.get(id).result();
    await sleep(1_500);
    expect(await storedValues(mesh, Invoices)).toEqual([`named ${pid}`]);
    expect(mails.toSorted()).toEqual(["for a tenant", `keyed ${pid}`]);
  },
);
