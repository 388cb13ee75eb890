import { setTimeout as sleep } from "node:timers/promises";
import type { InstanceInfo, Mesh } from "@plexus/mesh";
import {
  barsBefore,
  Desk,
  feedSchedule,
  loadDataset,
  planRun,
  Role,
  simulate,
} from "@plexus/trading";
import { describe, expect, inject, test } from "vitest";
import { inTurn, upTo } from "../../support/mesh.ts";
import { sized } from "../../support/size.ts";
import { Clerk } from "./agents/contract.ts";
import { NOTHING, PATIENTLY, useCluster } from "./use-cluster.ts";

const images = inject("images");
const STOP_SECONDS = 30;
/** How many of the three clerks are replaced, or killed, one after the other. */
const TURNS = 3;

/** Never repeated, so that every call that is lost shows. */
const once = (caller: Mesh) => caller.get(Clerk).serve({ ms: 25 }, { timeout: "20s" });
/** Repeated elsewhere when an instance says nothing for 3 s. Each is asked once, so a busy one must not take that long. */
const patiently = (caller: Mesh) =>
  caller.get(Clerk).add({ a: 1, b: 2, ms: 25 }, { timeout: "20s", attemptTimeout: "3s" });

describe.skipIf(!images)("agents in containers", () => {
  const fixture = useCluster(images, 3);

  test("are healthy while their event loop turns, and unhealthy when it does not", async () => {
    const own = { PLEXUS_MESH: "alone" };
    await using clerk = await fixture.startClerk({ env: own, healthEveryMs: 500 });
    const health = () => clerk.health();
    await expect.poll(health, PATIENTLY).toBe("healthy");
    await clerk.signal("SIGSTOP");
    await expect.poll(health, PATIENTLY).toBe("unhealthy");
    await clerk.signal("SIGCONT");
    await expect.poll(health, PATIENTLY).toBe("healthy");
  }, 240_000);

  test("finish what they have when they are stopped", async () => {
    await using clerk = await fixture.startClerk({ env: { PLEXUS_MESH: "other" } });
    await using mesh = await fixture.join({ mesh: "other" });
    await mesh.agents.waitFor(Clerk, { timeout: "60s" });
    const [{ instance }] = mesh.agents(Clerk) as [InstanceInfo];
    const answer = mesh.get(Clerk).linger({ ms: 1_200 }, { timeout: "60s" });
    await expect.poll(() => mesh.agents.inspect(instance).then(({ running }) => running)).toBe(1);
    const { code, ms } = await clerk.stop(STOP_SECONDS);
    expect(await answer).toEqual({ name: clerk.name, uid: 1000, pid: 1 });
    expect(code).toBe(0);
    expect(ms).toBeGreaterThan(1_000);
  }, 240_000);

  // In the short form, compose.test.ts stops containers under load, and test/e2e (host-killed, tasks) kills and freezes processes.
  describe.each(sized([], ["at full size"]))("%s", () => {
    test("are replaced one by one with SIGTERM under load: no call fails, and each drains in time", async () => {
      const damage = await fixture.workThrough(once, async (work) => {
        await inTurn(upTo(TURNS), async (n) => {
          const leaving = fixture.clerks[n]!;
          fixture.clerks[n] = await fixture.startClerk();
          await work.progress(50);
          const { code, ms } = await leaving.stop(STOP_SECONDS);
          expect(code).toBe(0);
          expect(ms).toBeLessThan(STOP_SECONDS * 1_000);
          expect(await leaving.output()).toMatch(/^drained$/m);
        });
      });
      expect(damage).toEqual(NOTHING);
      await expect
        .poll(() => fixture.present().toSorted())
        .toEqual(fixture.clerks.map(({ name }) => name).toSorted());
    }, 240_000);

    test("are killed and started again: idempotent calls and tasks go on elsewhere", async () => {
      const damage = await fixture.workThrough(patiently, async (work) => {
        await inTurn(fixture.clerks.slice(-TURNS), async (clerk) => {
          await clerk.kill();
          await work.progress(50);
          await fixture.restart(clerk);
        });
      });
      expect(damage).toEqual(NOTHING);
    }, 240_000);

    test("hang for longer than a task may be silent, and go on: their late results are refused", async () => {
      const damage = await fixture.workThrough(patiently, async (work) => {
        await fixture.clerks[0]!.pause();
        await Promise.all([work.progress(100), sleep(4_000)]);
        await fixture.clerks[0]!.resume();
        await expect.poll(() => fixture.present(), PATIENTLY).toHaveLength(3);
      });
      expect(damage).toEqual(NOTHING);
    }, 240_000);
  });

  test("are cut off from the network and return by themselves", async () => {
    const [clerk] = fixture.clerks;
    const damage = await fixture.workThrough(patiently, async (work) => {
      await clerk!.disconnect();
      await work.progress(100);
      await expect.poll(() => fixture.present(), PATIENTLY).not.toContain(clerk!.name);
      await clerk!.reconnect();
      await expect.poll(() => fixture.present(), PATIENTLY).toContain(clerk!.name);
    });
    expect(damage).toEqual(NOTHING);
  }, 240_000);

  // In the short form, test/e2e/trading runs a process for each role, and image.test.ts finds the roles and their data in the image.
  test.each(sized([], [2_000]))(
    "trade %i bars, a role in each, exactly as the simulation does",
    async (count) => {
      await using mesh = await fixture.join({ mesh: "trading" });
      const plan = planRun({ symbols: 4, seed: 1, rate: 1_000, bars: count });
      await using desk = await Desk.open(mesh, plan);
      const env = { PLEXUS_MESH: "trading" };
      const roles = await Promise.all(
        Role.options.map((role) =>
          fixture.cluster.startAgent(role, ["trading", role], { until: "running", env }),
        ),
      );
      const outcome = await desk.run(new AbortController().signal, new Promise(() => undefined));
      const dataset = loadDataset();
      const bars = barsBefore(feedSchedule(dataset, plan), plan.bars);
      const { closing } = simulate({ dataset, symbols: plan.symbols, seed: plan.seed, bars });
      expect(outcome).toMatchObject({ lost: 0, duplicates: 0, signals: count, closing });
      const endings = await Promise.all(roles.map((role) => role.stop(STOP_SECONDS)));
      expect(endings.map(({ code }) => code)).toEqual(roles.map(() => 0));
    },
    240_000,
  );
});
