import { connect } from "@plexus/mesh";
import { sleep } from "../clock.ts";
import type { WorkloadName } from "../growth/sizes.ts";
import { WORKLOADS } from "../growth/workloads.ts";
import { childrenCpuSeconds, peakMegabytes } from "../processes.ts";
import { serve } from "../serve.ts";

/** A new host takes its partitions meanwhile, which is no cost of the job. */
const SETTLE_MS = 2_000;

async function spent(monitorUrl: string) {
  const answer = await fetch(`${monitorUrl}/varz`);
  const counts = (await answer.json()) as Record<"in_bytes" | "out_bytes", number>;
  const { user, system } = process.cpuUsage();
  return {
    cpuMs: (user + system) / 1_000 + 1_000 * childrenCpuSeconds(process.pid),
    bytes: counts.in_bytes + counts.out_bytes,
  };
}

/** This process is the host, the caller and the stand-in for the model at once. */
const grower = {
  async measure(name: WorkloadName, size: number, servers: string, monitorUrl: string) {
    await using mesh = await connect({ servers, http: false });
    const job = await WORKLOADS[name](mesh, size, servers);
    await sleep(SETTLE_MS);
    const before = await spent(monitorUrl);
    await job();
    const after = await spent(monitorUrl);
    return {
      cpuMs: after.cpuMs - before.cpuMs,
      bytes: after.bytes - before.bytes,
      megabytes: peakMegabytes(process.pid),
    };
  },
};
export type Grower = typeof grower;

serve(grower);
