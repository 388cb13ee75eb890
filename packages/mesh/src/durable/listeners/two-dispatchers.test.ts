import { setTimeout as sleep } from "node:timers/promises";
import { agent, topic } from "@plexus/core";
import { seededRandom } from "@plexus/testing";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { startWire, type Fate } from "../../../../../test/chaos/sweep/wire.ts";
import { silent, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import { sized } from "../../../../../test/support/size.ts";
import { connect } from "../../mesh.ts";
import { sessions } from "../../session-of.ts";

const meshes = useMeshes();
const Entry = z.object({ account: z.string(), n: z.number() });
const Entries = topic("entries.{account}", { schema: Entry, durable: true });
const Ledger = agent("ledger", { capabilities: { book: { on: Entries } } });
const ACCOUNTS = ["a", "b", "c"];
const ROUNDS = sized(8, 200);

test("lone events are handled once and in order while two hosts dispatch at once", async () => {
  await using stack = new AsyncDisposableStack();
  const random = seededRandom(1);
  const handled = ACCOUNTS.map((): number[] => []);
  const task = `${meshes.name}.task.ledger.book.normal.`;
  for (const name of ["one", "other"]) {
    // Half of the tasks arrive so late that the other host has taken over.
    const delay = (subject: string) =>
      subject.startsWith(task) && random() < 0.5 ? sleep<Fate>(150, "pass") : undefined;
    const wire = stack.use(
      await startWire(meshes.broker.url, (way, to) => (way === "sends" ? delay(to) : undefined)),
    );
    const options = { servers: wire.url, mesh: meshes.name, name, log: silent };
    const mesh = stack.use(await connect(options));
    // Each host sees only itself, as while a partition hides the other.
    const { directory } = sessions.get(mesh)!.tasks.services("ledger").runtime;
    const all = directory.candidates.bind(directory);
    vi.spyOn(directory, "candidates").mockImplementation((...which) =>
      all(...which).filter(({ info }) => info.name === name),
    );
    await mesh.host(Ledger, {
      book: ({ account, n }) => void handled[ACCOUNTS.indexOf(account)]!.push(n),
    });
  }
  const sent = { singly: 0, inBatches: 0 };
  const nats = await meshes.nats();
  nats.subscribe(`${task}>`, {
    callback: (_, { headers }) =>
      void sent[headers?.has("Nats-Batch-Id") ? "inBatches" : "singly"]++,
  });
  await nats.flush();

  const mesh = await meshes.join();
  const patient = { timeout: 30_000, interval: 10 };
  for (const n of upTo(ROUNDS)) {
    for (const account of ACCOUNTS) {
      await mesh.publish(Entries, { account, n });
      await sleep(random() * 100);
    }
    await vi.waitUntil(() => handled.every((all) => all.includes(n)), patient);
  }
  const none = { pending: 0, ackPending: 0 };
  await expect.poll(() => mesh.topics.lag(Entries), patient).toMatchObject([none]);
  expect(handled).toEqual(ACCOUNTS.map(() => upTo(ROUNDS)));
  expect(sent.singly).toBeGreaterThan(0);
  expect(sent.singly + sent.inBatches).toBeGreaterThan(ROUNDS * ACCOUNTS.length); // some were refused
}, 280_000);
