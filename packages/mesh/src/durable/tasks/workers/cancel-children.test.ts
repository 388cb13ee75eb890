import { agent } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { fired, gate, useMeshes } from "../../../../../../test/support/mesh.ts";
import type { Mesh } from "../../../mesh.ts";
import { sessionOf } from "../../../session-of.ts";
import { EffectSweep } from "../values/effect-sweep.ts";
import type { TaskHandle } from "../handle.ts";

const meshes = useMeshes();
const spec = { input: z.number(), output: z.number(), durable: true } as const;
const Lead = agent("lead", { capabilities: { plan: spec } });
const Scout = agent("scout", { capabilities: { search: spec } });
const SOON = { timeout: 20_000 };

const states = (tasks: readonly TaskHandle[]) =>
  Promise.all(tasks.map(async (task) => (await task.status()).state));

/** Hosts a lead that submits a child for each key and waits for it. No scout is hosted. */
async function openLead(mesh: Mesh, children: TaskHandle[], ...keys: string[]) {
  const plan = async (): Promise<number> => {
    const own = await Promise.all(keys.map((key) => mesh.submit(Scout, "search", 0, { key })));
    const results = Promise.all(own.map((child) => child.result()));
    await states(own); // a round trip behind the notes
    children.push(...own);
    return (await results).length;
  };
  return mesh.host(Lead, { plan }, { drainTimeout: 1 });
}

test.each([false, true])(
  "cancel() answers when the awaited children are canceled at every depth (isolated: %s)",
  async (isolated) => {
    const [mesh, client] = [await meshes.join({ isolated }), await meshes.join({ isolated })];
    const tree: TaskHandle[] = [];
    const leaf = gate();
    const descend = async (depth: number, { signal }: { signal: AbortSignal }) => {
      if (depth === 0) return (leaf.open(), fired(signal).then(() => 0));
      const child = await (depth % 2
        ? mesh.submit(Lead, "plan", depth - 1)
        : mesh.submit(Scout, "search", depth - 1));
      tree.push(child);
      return child.result();
    };
    await mesh.host(Lead, { plan: descend });
    await mesh.host(Scout, { search: descend });
    const root = await client.submit(Lead, "plan", 4);
    await leaf.opened;
    await expect.poll(() => states(tree), SOON).toEqual(Array(4).fill("working"));
    await root.cancel();
    expect(await states(tree)).toEqual(Array(4).fill("canceled"));
  },
);

test("a child that is only submitted stays, and cancelWithParent decides otherwise in both directions", async () => {
  const mesh = await meshes.join();
  const children: TaskHandle[] = [];
  await mesh.host(Lead, {
    async plan() {
      const submitted = await mesh.submit(Scout, "search", 1);
      const tied = await mesh.submit(Scout, "search", 2, { cancelWithParent: true });
      const spared = await mesh.submit(Scout, "search", 3, { cancelWithParent: false });
      children.push(submitted, tied, spared);
      return (await mesh.tasks.get(spared.id).result()) as number;
    },
  });
  const parent = await mesh.submit(Lead, "plan", 0);
  await expect.poll(() => children.length, SOON).toBe(3);
  await states(children);
  await parent.cancel();
  expect(await states(children)).toEqual(["submitted", "canceled", "submitted"]);
});

test("a task that another submitter shares by its key stays, whoever was first", async () => {
  const [mesh, other] = [await meshes.join(), await meshes.join()];
  const children: TaskHandle[] = [];
  await openLead(mesh, children, "before", "after", "own");
  await other.submit(Scout, "search", 0, { key: "before" });
  const parent = await mesh.submit(Lead, "plan", 0);
  await expect.poll(() => children.length, SOON).toBe(3);
  await other.submit(Scout, "search", 0, { key: "after" });
  await parent.cancel();
  expect(await states(children)).toEqual(["submitted", "submitted", "canceled"]);
});

test("a shared child stays for longer than results are kept, and its marker goes when it has ended", async () => {
  const mesh = await meshes.join({ tasks: { results: "1s" } });
  const children: TaskHandle[] = [];
  await openLead(mesh, children, "shared");
  const parent = await mesh.submit(Lead, "plan", 0);
  await expect.poll(() => children.length, SOON).toBe(1);
  const shared = await mesh.submit(Scout, "search", 0, { key: "shared" });
  const { js, store, runtime } = sessionOf(mesh).tasks.services(undefined);
  const afterSweep = async (stream: string) => {
    await new EffectSweep(js, store.effects, runtime).runFor(runtime.link, store);
    return (await js.info(stream)).state.messages;
  };
  await expect.poll(() => afterSweep(store.results), SOON).toBe(0);
  await afterSweep(store.tasks);
  await parent.cancel();
  expect(await states(children)).toEqual(["submitted"]);
  await shared.cancel();
  await expect.poll(() => afterSweep(store.tasks), SOON).toBe(0);
});

test("a drain and a second execution cancel no child, and a cancel needs no host", async () => {
  const mesh = await meshes.join();
  const children: TaskHandle[] = [];
  const parent = await mesh.submit(Lead, "plan", 0);
  for (const executions of [1, 2]) {
    const host = await openLead(mesh, children, "only");
    await expect.poll(() => children.length, SOON).toBe(executions);
    await host.drain();
  }
  expect(await states(children)).toEqual(["submitted", "submitted"]);
  await parent.cancel();
  expect(await states(children)).toEqual(["canceled", "canceled"]);
});

test("a child that a canceled handler goes on to wait for is canceled, too", async () => {
  const mesh = await meshes.join();
  const [began, children] = [gate(), [] as TaskHandle[]];
  await mesh.host(Lead, {
    async plan(_, { signal }) {
      began.open();
      await fired(signal);
      children.push(await mesh.submit(Scout, "search", 1));
      return (await children[0]!.result()) as number;
    },
  });
  const parent = await mesh.submit(Lead, "plan", 0);
  await began.opened;
  await parent.cancel();
  await expect.poll(() => states(children), SOON).toEqual(["canceled"]);
});
