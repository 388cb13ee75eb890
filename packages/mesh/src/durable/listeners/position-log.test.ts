import { startBroker, startCluster } from "@plexus/testing";
import { expect, test } from "vitest";
import { silent, upTo } from "../../../../../test/support/mesh.ts";
import { connect } from "../../mesh.ts";
import { sessions } from "../../session-of.ts";
import { PositionLog } from "./position-log.ts";
import { positionSubject } from "./subscription.ts";
import { queuedTasks } from "./task-lists.ts";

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
