import { agent, role, topic } from "@plexus/core";
import { describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { startWire } from "../../../../../test/chaos/sweep/wire.ts";
import { silent, useMeshes } from "../../../../../test/support/mesh.ts";
import { startSecured } from "../../../../../test/support/secured.ts";
import { sessions } from "../../session-of.ts";
import type { ConnectOptions } from "../../index.ts";

const meshes = useMeshes();
const Entry = z.object({ account: z.string(), n: z.number() });
const Entries = topic("entries.{account}", { schema: Entry, durable: true });
const Ledger = agent("ledger", { capabilities: { book: { on: Entries } } });
const patient = { timeout: 30_000, interval: 10 };

async function startMesh(stack: AsyncDisposableStack, isSecured: boolean) {
  if (!isSecured) {
    const join = (options?: ConnectOptions) => meshes.join(options);
    return { url: meshes.broker.url, admin: await join(), join };
  }
  const secured = stack.use(await startSecured([role("ledger", { hosts: [Ledger] })]));
  let hosts = 0;
  const join = (options?: ConnectOptions) =>
    secured.join(`host-${++hosts}`, "ledger", { log: silent, ...options });
  return { url: secured.url, admin: secured.admin, join };
}

/** Starts a host that handles event 0, and whose log takes no entry after the task of event 1. */
async function startDoomed(stack: AsyncDisposableStack, isSecured = false) {
  const { url, admin, join } = await startMesh(stack, isSecured);
  const [handled, tasks] = [[] as number[], [] as string[]];
  const wire = stack.use(
    await startWire(url, (direction, subject) => {
      if (direction === "gets" || subject.startsWith("$")) return undefined;
      if (subject.includes(".task.ledger.book.normal.")) tasks.push(subject.split(".").at(-1)!);
      const isEntry = /\.task\.ledger\.book\.on\.[^.]+$/.test(subject);
      return isEntry && tasks.length >= 2 ? Promise.resolve("drop") : undefined;
    }),
  );
  const handlers = { book: ({ n }: z.infer<typeof Entry>) => void handled.push(n) };
  await (await join({ servers: wire.url })).host(Ledger, handlers);
  const services = () => sessions.get(admin)!.tasks.services("ledger");
  const queued = async () => {
    const { js, store, runtime } = services();
    return (await js.subjects(store.tasks, runtime.subjects.task("*", "*", "*", "*", "*"))).length;
  };
  const until = (count: number, ...events: number[]) =>
    expect.poll(async () => [[...handled], await queued()], patient).toEqual([events, count]);
  await admin.publish(Entries, { account: "b", n: 0 });
  await until(0, 0);
  return {
    admin,
    tasks,
    until,
    /** Cuts the host off, deletes all results, and lets another host handle event 2. */
    async replace() {
      wire.close();
      const { js, store, runtime } = services();
      expect(await js.purge(store.results, `${runtime.subjects.root}.>`)).toBeGreaterThan(1);
      await admin.publish(Entries, { account: "a", n: 2 });
      await (await join()).host(Ledger, handlers);
      await vi.waitUntil(() => handled.includes(2), patient);
      return handled;
    },
  };
}

describe.each([
  ["an open mesh", false],
  ["a secured mesh", true],
])("in %s whose dispatcher dies and whose results are deleted", { timeout: 120_000 }, (_, is) => {
  test("a lone event that has ended is not handled again", async () => {
    await using stack = new AsyncDisposableStack();
    const doomed = await startDoomed(stack, is);
    await doomed.admin.publish(Entries, { account: "a", n: 1 });
    await doomed.until(0, 0, 1);
    expect(await doomed.replace()).toEqual([0, 1, 2]);
  });

  test("a lone event that was canceled is not handled", async () => {
    await using stack = new AsyncDisposableStack();
    const doomed = await startDoomed(stack, is);
    const { admin } = doomed;
    await admin.topics.pause(Entries, "ledger.book");
    await admin.publish(Entries, { account: "a", n: 1 });
    await doomed.until(1, 0);
    expect(await admin.tasks.get(doomed.tasks[1]!).cancel()).toBe(true);
    await admin.topics.resume(Entries, "ledger.book");
    expect(await doomed.replace()).toEqual([0, 2]);
  });
});
