import { isMeshError } from "@plexus/core";
import { connect, type Mesh } from "@plexus/mesh";
import type { Place } from "../contenders/contender.ts";
import { Latencies, type Percentiles } from "../latency.ts";
import { closedLoop, openLoop } from "../load.ts";
import { message } from "../message.ts";
import { now, sleep } from "../clock.ts";
import { serve } from "../serve.ts";
import { Shared } from "../tenants.ts";

const PAUSE_MS = 5; // before the process that was refused calls again

/** How long calls took that were answered, and how many were refused. */
export interface Answers extends Percentiles {
  readonly refused: number;
}

let mesh: Mesh;

const tenant = {
  async connect({ servers, namespace }: Place) {
    mesh = await connect({ servers, mesh: namespace, http: false });
  },

  /** Submits on schedule and gives how long the tasks waited, from when they should have been submitted until they began. */
  async waits(name: string, rate: number, seconds: number): Promise<Percentiles> {
    const waits = new Latencies();
    const ended: Promise<void>[] = [];
    let seq = 0;
    const one = async (intended: number): Promise<void> => {
      const task = await mesh.submit(Shared, "work", message(seq++, intended), { tenant: name });
      waits.record((await task.result()) - intended);
    };
    await openLoop(rate, seconds, (intended) => void ended.push(one(intended)));
    await Promise.all(ended);
    return waits.percentiles();
  },

  /** Submits on schedule and waits for nothing; gives how many were submitted. */
  async flood(name: string, rate: number, seconds: number): Promise<number> {
    return openLoop(rate, seconds, (intended) =>
      mesh.submit(Shared, "work", message(0, intended), { tenant: name }),
    );
  },

  /** Keeps so many calls open. */
  async calls(open: number, seconds: number): Promise<Answers> {
    await mesh.agents.waitFor(Shared);
    const shared = mesh.get(Shared);
    const latencies = new Latencies();
    let refused = 0;
    await closedLoop(open, seconds, async () => {
      const from = now();
      try {
        await shared.work(message(0, from));
        latencies.record(now() - from);
      } catch (error) {
        if (!isMeshError(error, "OVERLOADED")) throw error;
        refused++;
        await sleep(PAUSE_MS);
      }
    });
    return { ...latencies.percentiles(), refused };
  },
};

export type Tenant = typeof tenant;
serve(tenant);
