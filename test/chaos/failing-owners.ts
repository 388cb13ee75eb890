import { setTimeout as sleep } from "node:timers/promises";
import { entity } from "@plexus/core";
import { connect, type Mesh } from "@plexus/mesh";
import { seededRandom, startBroker } from "@plexus/testing";
import { z } from "zod";
import { quiet } from "./quiet.ts";

/** How one of three owners fails. */
export const OWNER_FAULTS = ["throws", "hangs", "lies"] as const;

type OwnerFault = (typeof OWNER_FAULTS)[number];

/** What one of an entity's three owners does to its callers, and for how long. */
export interface OwnerPlan {
  readonly seed: number;
  readonly fault: OwnerFault;
  readonly faultyMs: number;
}

export interface OwnerReport extends OwnerPlan {
  readonly commands: number;
  /** Of those that began when the owner had had time to hand its partitions over. */
  readonly failedShare: number;
  /** From its recovery until it has half of its fair share of the partitions again. */
  readonly backMs: number;
}

const OWNERS = 3;
const CALLERS = 16;
const KEYS = 500;
const WORK_MS = 2;
const GRACE_MS = 3_000;
const MAX_BACK_MS = 5_000;
const MAX_FAILED_SHARE = 0.02;

const Counter = entity("counter", {
  state: z.number(),
  initial: 0,
  events: { counted: z.object({ by: z.number() }) },
  fold: { counted: (sum, { by }) => sum + by },
  commands: { count: { input: z.number(), output: z.number(), timeout: "1s" } },
});

/** Whether the promises hold. */
export function isGoodOwner({ failedShare, backMs }: OwnerReport): boolean {
  return failedShare <= MAX_FAILED_SHARE && backMs <= MAX_BACK_MS;
}

/** Sends commands to many keys without a break while one owner fails for a time. */
export async function runFailingOwner({ seed, fault, faultyMs }: OwnerPlan): Promise<OwnerReport> {
  const random = seededRandom(seed);
  await using broker = await startBroker();
  const join = (name: string): Promise<Mesh> =>
    connect({ servers: broker.url, name, http: false, log: quiet });
  const names = ["caller", ...Array.from({ length: OWNERS }, (_, n) => `owner-${n}`)];
  const meshes = await Promise.all(names.map(join));
  const [mesh, ...hosts] = meshes as [Mesh, ...Mesh[]];
  try {
    const victim = Math.floor(random() * OWNERS);
    let now: OwnerFault | undefined;
    const hosted = await Promise.all(
      hosts.map((host, by) =>
        host.host(Counter, {
          count: async (input, context) => {
            const bad = by === victim ? now : undefined;
            if (bad === "throws") throw new Error("broken");
            if (bad === "hangs") await new Promise(() => undefined);
            await sleep(WORK_MS);
            if (bad === "lies" && random() < 0.5) return "nonsense" as never;
            context.emit("counted", { by: input });
            return context.state;
          },
        }),
      ),
    );
    const { instance } = hosted[victim]!.info;
    const isBack = async (): Promise<boolean> => {
      const shards = await mesh.agents.shards(Counter);
      const held = shards.filter(({ owner, state }) => owner === instance && state === "held");
      return held.length > Counter.partitions / OWNERS / 2;
    };
    while (!(await isBack())) await sleep(50);

    const stop = new AbortController();
    const commands: { readonly at: number; readonly ok: boolean }[] = [];
    const call = async (): Promise<void> => {
      while (!stop.signal.aborted) {
        const at = performance.now();
        const counter = mesh.get(Counter, `key ${Math.floor(random() * KEYS)}`);
        const ok = await counter.count(1).then(
          () => true,
          () => false,
        );
        commands.push({ at, ok });
      }
    };
    const callers = Array.from({ length: CALLERS }, call);
    await sleep(500 + random() * 500);
    now = fault;
    const beganMs = performance.now();
    await sleep(faultyMs);
    now = undefined;
    const recoveredMs = performance.now();
    let backMs = Infinity;
    while (backMs === Infinity && performance.now() - recoveredMs < 2 * (MAX_BACK_MS + faultyMs)) {
      await sleep(50);
      if (await isBack()) backMs = performance.now() - recoveredMs;
    }
    stop.abort();
    await Promise.all(callers);
    const counted = commands.filter(({ at }) => at >= beganMs + GRACE_MS);
    const failedShare = counted.filter(({ ok }) => !ok).length / Math.max(1, counted.length);
    return { seed, fault, faultyMs, commands: counted.length, failedShare, backMs };
  } finally {
    await Promise.all(meshes.map((one) => one.close()));
  }
}
