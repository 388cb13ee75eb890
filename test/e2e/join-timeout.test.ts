import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { topic } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { spawnNode, startBroker } from "@plexus/testing";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { eventsHandled } from "../../packages/bundle/src/events-handled.ts";
import { silent } from "../support/mesh.ts";

const root = join(import.meta.dirname, "..", "..");
const page = readFileSync(join(root, "docs/guides/listeners.md"), "utf8");
const recipe = /## Joining events.*?```ts\n(.*?)^await mesh\.publish/ms.exec(page)![1]!;

const Fact = z.object({ id: z.string(), kind: z.string() });
const Facts = topic("facts.{id}", { schema: Fact, durable: true });
const Outcomes = topic("outcomes", { schema: z.string(), durable: true });
const waiting = { timeout: 60_000 };

test("in the manual's join, the timeout overtakes no fact that was stored while the listener was away", async () => {
  const folder = mkdtempSync(join(root, "test", ".page-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, "join.ts");
  writeFileSync(file, `${recipe}await (await import("plexus")).shutdownSignal();`);
  await using broker = await startBroker();
  await using mesh = await connect({ servers: broker.url, log: silent });
  const host = () => spawnNode(file, { env: { PLEXUS_SERVERS: broker.url } });
  const facts: z.infer<typeof Fact>[] = [];
  const outcomes: string[] = [];
  await mesh.subscribe(Facts, (one) => facts.push(one), { from: "all" });
  await mesh.subscribe(Outcomes, (one) => outcomes.push(one), { from: "all" });
  const timers = async () => (await mesh.tasks.list()).flatMap(({ dueAt }) => dueAt ?? []);

  const ids = ["a", "b", "c", "d", "e", "f"];
  for (const id of ids) await mesh.publish(Facts, { id, kind: "ordered" });
  await using first = host();
  await expect
    .poll(async () => (await timers()).length + outcomes.length, waiting)
    .toBeGreaterThan(5);
  await first.kill("SIGTERM");
  // The repeated facts are a backlog, which the payment has to wait behind.
  for (const kind of ["ordered", "ordered", "ordered", "paid", "paid"])
    for (const id of ids.slice(1)) await mesh.publish(Facts, { id, kind });
  const dueAt = Math.max(0, ...(await timers()));
  await expect.poll(() => Date.now(), waiting).toBeGreaterThan(dueAt);
  // On a busy machine, the first host may have lived to see a timeout.
  const expired = facts.filter(({ kind }) => kind === "timeout").map(({ id }) => id);

  await using _ = host();
  await expect.poll(() => facts.filter(({ kind }) => kind === "timeout"), waiting).toHaveLength(6);
  await eventsHandled(mesh, waiting);
  const expected = ids.map((id) => `${id} ${["a", ...expired].includes(id) ? "unpaid" : "paid"}`);
  await expect.poll(() => outcomes.toSorted(), waiting).toEqual(expected);
}, 180_000);
