import { assistant, conversation, serve } from "@plexus/assistant";
import {
  planOf,
  policySchema,
  startAutoscaler,
  type ScalePolicy,
  type ScalingEvent,
} from "@plexus/ops";
import type { Mesh } from "@plexus/mesh";
import { scriptedModel } from "@plexus/testing";
import { expect, test } from "vitest";
import { gate, metric, useMeshes } from "../../support/mesh.ts";

const meshes = useMeshes();
const PATIENTLY = { timeout: 20_000 };

/** An autoscaler whose driver only counts. */
function scale(mesh: Mesh, policies: Record<string, ScalePolicy>) {
  const counts = new Map<string, number>();
  const events: ScalingEvent[] = [];
  const entries = Object.entries(policies).map(
    ([name, policy]) => [name, { scale: policySchema.parse(policy) }] as const,
  );
  const election = startAutoscaler({
    mesh,
    driver: {
      read: async (name) => ({ count: counts.get(name) ?? 1, exclusive: true }),
      set: async (name, count) => (counts.set(name, count), count),
    },
    plan: () => planOf({ agents: Object.fromEntries(entries) }),
    show: (event) => void events.push(event),
    intervalMs: 50,
  });
  return { counts, events, [Symbol.asyncDispose]: () => election.resign() };
}

test("a policy finds an assistant by its name, and scales on its running turns", async () => {
  const mesh = await meshes.join();
  const held = gate();
  const instructions = () => held.opened.then(() => "Help.");
  const support = assistant("support", { model: scriptedModel(), instructions });
  await using stack = new AsyncDisposableStack();
  stack.use(await serve(mesh, support));
  stack.defer(() => held.open());
  await Promise.all(
    Array.from({ length: 6 }, (_, n) => conversation(mesh, support, `c${n}`).send("Hi").accepted),
  );
  const named = { agents: ["support"], max: 9, stabilize: { up: 0 } };
  await using scaler = scale(mesh, {
    support: { max: 2, target: { utilization: 0.01 }, stabilize: { up: 0 } },
    turns: { ...named, target: { backlog: 2 } },
    waits: { ...named, target: { wait: "1s" } },
  });
  await expect
    .poll(() => Object.fromEntries(scaler.counts), PATIENTLY)
    .toEqual({ support: 2, turns: 3 });
  await expect
    .poll(() => scaler.events, PATIENTLY)
    .toContainEqual(
      expect.objectContaining({
        name: "waits",
        problem: expect.stringContaining("Set target.backlog"),
      }),
    );
});

test("the autoscaler tells the alerts which assistant it has scaled to zero", async () => {
  const mesh = await meshes.join();
  await using stack = new AsyncDisposableStack();
  stack.use(await serve(mesh, assistant("support", { model: scriptedModel() })));
  const schedule = [{ cron: "0 0 29 2 *", for: 1, min: 1 }];
  await using _ = scale(mesh, {
    support: { min: 0, max: 1, schedule, stabilize: { down: 0 }, shardCost: 0 },
  });
  const labels = { agent: "assistant-support" };
  await expect
    .poll(() => metric(mesh, "plexus_autoscaler_scaled_to_zero", labels), PATIENTLY)
    .toBe(1);
});
