import { setTimeout as sleep } from "node:timers/promises";
import { assistant, conversation, type ConversationEvent } from "@plexus/assistant";
import { role } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { startProxy, type NodeProcess } from "@plexus/testing";
import { expect, onTestFinished, test } from "vitest";
import { useMeshes } from "../support/mesh.ts";
import { startPaidCalls } from "../support/paid-calls.ts";
import { KINDS, deathsLogged, untilShared, workOf } from "../support/paid-work.ts";
import { startSecured } from "../support/secured.ts";
import { start } from "../upgrade/support/processes.ts";
import { paidWork } from "../upgrade/programs/paid-contracts.ts";

/** Longer than any test waits, so that only the fast path can move work. */
const LEASE = "10m";
const meshes = useMeshes();
/** Other systems have no abstract sockets, and no address 127.0.0.2. */
const isLinux = process.platform === "linux";

interface HostOptions {
  readonly url?: string;
  readonly machine?: string;
  readonly creds?: string;
}

function kept<T extends AsyncDisposable>(thing: T): T {
  onTestFinished(async () => thing[Symbol.asyncDispose]());
  return thing;
}

async function startScene(mesh: Mesh, name = meshes.name) {
  const provider = kept(await startPaidCalls((call) => call.say(`from ${call.pid}`)));
  const works = workOf(mesh, LEASE);
  const repeated = () => provider.repeats().map(({ id }) => id);
  const ends: Promise<unknown>[] = [];
  const callsAt = ({ pid }: NodeProcess) => provider.calls.filter((call) => call.pid === pid);
  return {
    provider,
    callsAt,
    async host({ url = meshes.broker.url, ...more }: HostOptions = {}) {
      const args = [provider.url, LEASE, more.machine ?? "", more.creds ?? ""];
      const host = start({ broker: { url }, name }, "paid-host", ...args);
      await kept(host).waitForLine("ready", 60_000);
      return host;
    },
    /** Starts work until the host has some of each kind. */
    async occupy(host: NodeProcess, kinds: readonly (typeof KINDS)[number][] = KINDS) {
      for (const kind of kinds) {
        while (!callsAt(host).some(({ id }) => id.startsWith(kind))) {
          const end = works[kind](`${kind}-${ends.length}`);
          ends.push(end);
          const asked = async () =>
            await expect.poll(() => provider.calls.length).toBe(ends.length);
          await Promise.race([end, asked()]);
        }
      }
    },
    /** Expects each call of the host, and no other, to be repeated once, and then lets all work end. */
    async expectTakenOver(dead: NodeProcess) {
      const lost = callsAt(dead).map(({ id }) => id);
      await expect.poll(() => repeated().toSorted()).toEqual(lost.toSorted());
      await this.finish();
      expect(repeated()).toHaveLength(lost.length);
    },
    async finish() {
      for (const call of provider.calls) call.finish();
      await Promise.all(ends);
    },
  };
}

test.runIf(isLinux)(
  "the work of a killed host goes on long before its leases end, and a reader follows",
  async () => {
    const mesh = await meshes.join();
    const scene = await startScene(mesh);
    const [victim] = await Promise.all([scene.host(), scene.host(), scene.host()]);
    await untilShared(mesh, 3);
    await scene.occupy(victim, KINDS.toReversed());
    const { id } = scene.callsAt(victim).find((call) => call.id.startsWith("conversation"))!;
    const events: ConversationEvent[] = [];
    const reading = (async () => {
      for await (const event of conversation(mesh, "support", id).follow({ untilIdle: true }))
        events.push(event);
    })();
    const text = () => events.map((event) => (event.type === "text" ? event.text : "")).join("");
    await expect.poll(text).toBe(`from ${victim.pid}`);

    await victim.kill("SIGKILL");

    // The store does not hold unfinished text, so this piece can only have come in a frame of the new owner.
    await expect.poll(text).toMatch(new RegExp(`^from ${victim.pid}from \\d+$`));
    await scene.expectTakenOver(victim);
    await reading;
    expect(JSON.stringify(mesh.agents.list())).not.toContain("lifeline");
  },
);

test.runIf(isLinux)("hosts on different machines notice a death in a secured cluster", async () => {
  const { Desk, Till, graph } = paidWork(LEASE);
  const support = assistant("support");
  const roles = [
    role("host", { hosts: [Desk, Till, graph, support] }),
    role("web", { submits: [Desk], commands: [Till], runs: [graph, support] }),
  ];
  const secured = kept(await startSecured(roles, { cluster: true }));
  const scene = await startScene(await secured.join("web", "web"), secured.mesh);
  const hosts = [];
  for (const [index, machine] of ["a", "b"].entries()) {
    const creds = await secured.issue(machine, "host");
    hosts.push(scene.host({ url: secured.brokers[index]!.url, machine, creds }));
  }
  const [victim] = await Promise.all(hosts);
  await untilShared(secured.admin, 2);
  await scene.occupy(victim!, KINDS.toReversed());

  await victim!.kill("SIGKILL");

  await scene.expectTakenOver(victim!);
  expect(scene.provider.repeats().length).toBeGreaterThanOrEqual(KINDS.length);
});

test.runIf(isLinux)(
  "a host that starts after the death of the only one need not wait for its leases",
  async () => {
    const scene = await startScene(await meshes.join());
    const victim = await scene.host();
    await scene.occupy(victim, ["conversation", "run", "command"]);
    // It may not register before the death, and the record of the dead host expires within 10 s.
    const proxy = kept(await startProxy({ target: meshes.broker.url }));
    proxy.hold();
    const successor = scene.host({ url: proxy.url });
    await expect.poll(() => proxy.connections.total, { timeout: 60_000 }).toBeGreaterThan(0);

    await victim.kill("SIGKILL");
    await proxy.heal();

    await successor;
    await scene.expectTakenOver(victim);
  },
);

test("a stopped host whose connection is cut keeps its work", async () => {
  const mesh = await meshes.join();
  const scene = await startScene(mesh);
  const proxy = kept(await startProxy({ target: meshes.broker.url }));
  const [watcher, living] = await Promise.all([scene.host(), scene.host({ url: proxy.url })]);
  await untilShared(mesh, 2);
  await scene.occupy(living);

  await living.pause();
  await proxy.cut();
  await sleep(1_000); // the fault itself: several times as long as a take-over
  living.resume();
  await proxy.heal();

  await scene.finish();
  expect(scene.provider.repeats()).toEqual([]);
  expect(deathsLogged(watcher)).toBe(0);
});
