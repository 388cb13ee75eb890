import { agent, role } from "@plexus/core";
import { connect, type Hosted } from "@plexus/mesh";
import { expect, test } from "vitest";
import { z } from "zod";
import { startSecured } from "../../../packages/cli/src/demo/secured.ts";
import {
  startAutoscaler,
  type ScalingEvent,
} from "../../../packages/ops/src/scaling/autoscaler.ts";
import type { Driver } from "../../../packages/ops/src/scaling/drivers/driver.ts";
import { planOf, policySchema } from "../../../packages/ops/src/scaling/policy.ts";
import { Records } from "../../../packages/ops/src/scaling/records.ts";

const Clerk = agent("clerk", {
  capabilities: { file: { input: z.number(), output: z.number(), durable: true } },
});
const Scaler = role("scaler", {
  operates: ["inspect", "observe"],
  reads: [Clerk],
  leases: ["autoscaler"],
  writes: [{ bucket: "autoscaler" }],
});
const scale = policySchema.parse({
  min: 0,
  max: 3,
  target: { wait: 50 },
  stabilize: { up: 0, down: 100 },
});

test("under its role, one autoscaler leads, outlasts a failing driver, and hands an operator's number to the next", async () => {
  await using stack = new AsyncDisposableStack();
  const secured = stack.use(await startSecured([Scaler, role("clerk", { hosts: [Clerk] })]));
  const { admin } = secured;
  const creds = await secured.issue("scaler", "scaler");
  await secured.push();
  const gate = Promise.withResolvers<void>();
  stack.defer(gate.resolve);
  const hosts: Hosted[] = [];
  let [count, broken] = [0, true];
  const driver: Driver = {
    read: async () => ({ count }),
    async set(_name, wanted) {
      if (broken) throw new Error("no room");
      while (hosts.length < wanted)
        hosts.push(
          await admin.host(
            Clerk,
            { file: (n) => gate.promise.then(() => n) },
            { taskConcurrency: 1 },
          ),
        );
      await Promise.all(hosts.splice(wanted).map((host) => host.drain()));
      return (count = wanted);
    },
  };
  const start = async () => {
    const mesh = stack.use(await connect({ servers: secured.url, creds, http: false }));
    const events: ScalingEvent[] = [];
    const plan = planOf({ agents: { clerk: { scale } } });
    const election = stack.use(
      startAutoscaler({
        mesh,
        driver,
        plan: () => plan,
        show: (one) => events.push(one),
        intervalMs: 50,
      }),
    );
    return { mesh, events, election };
  };
  const tasks = await Promise.all([1, 2, 3, 4, 5].map((n) => admin.submit(Clerk, "file", n)));
  const first = await start();
  await expect.poll(() => first.events.at(-1)).toMatchObject({ problem: "no room", to: 0 });
  expect(await first.mesh.metrics.metrics()).toMatch(/plexus_autoscaler_failing\{.*\} 1/);
  const second = await start();
  broken = false;
  await expect.poll(() => count).toBe(3);
  gate.resolve();
  expect(await Promise.all(tasks.map((task) => task.result()))).toEqual([1, 2, 3, 4, 5]);
  await expect.poll(() => count).toBe(0);
  expect(second.events).toEqual([]);

  count = 5;
  await expect.poll(() => first.events.at(-1)).toMatchObject({ pinned: true, to: 5 });
  await first.election.resign();
  await expect.poll(() => second.events.at(-1)).toMatchObject({ pinned: true, to: 5 });
  await new Records(admin).pin("clerk", { replicas: 5, by: "ada", untilMs: Date.now() });
  await expect.poll(() => count).toBe(0);

  await first.mesh.audit.flush();
  const trail = await Array.fromAsync(admin.audit.read());
  expect(trail.map(({ action }) => action)).toEqual(
    expect.arrayContaining(["scale.change", "scale.pin"]),
  );
  expect(trail.filter(({ outcome }) => outcome === "refused")).toEqual([]);
});
