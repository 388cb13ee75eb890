import { startBroker, startCluster } from "@plexus/testing";
import { expect, test } from "vitest";
import { startWire } from "../../../../../test/chaos/sweep/wire.ts";
import { gate, silent, upTo } from "../../../../../test/support/mesh.ts";
import { connect } from "../../mesh.ts";
import { sessions } from "../../session-of.ts";
import { ensureReceipt, receiptSubject } from "../tasks/receipts.ts";
import { PositionLog } from "./position-log.ts";
import type { Change } from "./position.ts";
import { positionSubject } from "./subscription.ts";
import { queuedTasks } from "./task-lists.ts";
import { confirm, unconfirm } from "./unconfirmed-tasks.ts";

const progress = {
  stream: "s",
  subject: "s",
  filtered: false,
  epoch: "a",
  read: 0,
  readAt: 0,
  expired: 0,
};

test.each([
  ["one broker", () => startBroker()],
  ["a cluster", () => startCluster()],
])(
  "of dispatchers that have read the same position on %s, one stores its task",
  async (_, start) => {
    await using brokers = await start();
    await using mesh = await connect({ servers: brokers.url, log: silent });
    const tasks = sessions.get(mesh)!.tasks.services("triage");
    await tasks.store.open();
    const open = () => new PositionLog(tasks, positionSubject(tasks, "triage", "sort", "tickets"));
    await tasks.retryUntilDecided(() => open().append(["begin", progress]));
    for (const key of upTo(10)) {
      const logs = upTo(3).map(open);
      await Promise.all(logs.map((log) => tasks.retryUntilDecided(() => log.read())));
      const commits = logs.map((log, n) => {
        const id = `${key}-${n}`;
        const subject = tasks.runtime.subjects.task("triage", "sort", "normal", "default", id);
        const task = { subject, data: Buffer.from(id), headers: {} };
        return log.commit(
          [
            ["add", key, [key]],
            ["task", key, { id, storedAt: 1 }],
          ],
          [task],
        );
      });
      await Promise.allSettled(commits);
    }
    const named = [...(await open().read())!.keys.values()].map(({ task }) => task!.id);
    expect(named).toHaveLength(10);
    expect([...(await queuedTasks(tasks, "triage", "sort")).keys()].toSorted()).toEqual(named);
  },
);

test("a lone task is refused if it arrives after another dispatcher has taken over", async () => {
  await using broker = await startBroker();
  const [held, release] = [gate(), gate()];
  using wire = await startWire(broker.url, (_, subject) => {
    if (!subject.endsWith(".late")) return undefined;
    held.open();
    return release.opened.then(() => "pass");
  });
  await using stalled = await connect({ servers: wire.url, log: silent });
  await using mesh = await connect({ servers: broker.url, log: silent });
  const [own, tasks] = [stalled, mesh].map((one) => sessions.get(one)!.tasks.services("triage"));
  await tasks!.store.open();
  const at = positionSubject(tasks!, "triage", "sort", "tickets");
  const [former, successor] = [new PositionLog(own!, at), new PositionLog(tasks!, at)];
  await former.append(["begin", progress]);
  const position = (await former.takeOver())!;
  const changes: Change[] = [["add", 7, [1]], ...position.start(7, { id: "late", storedAt: 1 })];
  for (const change of changes) position.apply(change);
  const subject = tasks!.runtime.subjects.task("triage", "sort", "normal", "default", "late");
  const task = { subject, data: Buffer.from("late"), headers: {} };
  const storing = former.commitSingly([...changes, ...unconfirm(position, 7)], [task]);
  await held.opened;
  expect((await successor.takeOver())!.keys.get(7)).toEqual({ events: [1], task: undefined });
  release.open();
  await expect(storing).rejects.toMatchObject({ code: "CONFLICT" });
  expect((await queuedTasks(tasks!, "triage", "sort")).size).toBe(0);
});

test("only an unconfirmed task gets a receipt, which stays until a snapshot follows its confirmation", async () => {
  await using broker = await startBroker();
  await using mesh = await connect({ servers: broker.url, log: silent });
  const tasks = sessions.get(mesh)!.tasks.services("triage");
  await tasks.store.open();
  const at = positionSubject(tasks, "triage", "sort", "tickets");
  const log = new PositionLog(tasks, at);
  await log.append(["begin", progress]);
  const position = (await log.takeOver())!;
  const receipts = () => tasks.js.subjects(tasks.store.tasks, receiptSubject(at, "*"));
  const leave = async (id: string) => ensureReceipt(tasks, (await tasks.store.queued(id))!);
  async function store(key: number, id: string) {
    const confirming = confirm(position);
    const changes: Change[] = [["add", key, [key]], ...position.start(key, { id, storedAt: 1 })];
    for (const change of changes) position.apply(change);
    const marks = unconfirm(position, key);
    for (const change of marks) position.apply(change);
    const subject = tasks.runtime.subjects.task("triage", "sort", "normal", "default", id);
    const task = { subject, data: Buffer.from(id), headers: {} };
    await log.commitSingly([...confirming, ...changes, ...marks], [task]);
  }

  await store(1, "first");
  await store(2, "second");
  await Promise.all(["first", "second"].map(leave));
  expect(await receipts()).toEqual([receiptSubject(at, "second")]);
  await log.replace(position);
  expect(await receipts()).toHaveLength(1);
  await log.commit(confirm(position));
  await log.replace(position);
  await leave("second");
  expect(await receipts()).toEqual([]);

  await store(3, "third");
  await log.append(["skip", { upTo: 1 }]);
  await leave("third");
  expect(await receipts()).toEqual([receiptSubject(at, "third")]);
  await log.remove();
  expect(await receipts()).toEqual([]);
});
