import { setTimeout as sleep } from "node:timers/promises";
import type { Duration } from "@plexus/core";
import type { Context, Hosted, Mesh } from "@plexus/mesh";
import { Worker } from "./contracts.ts";

/**
 * Hosts the worker.
 * @param say is told what its handlers do
 */
export async function hostWorker(
  mesh: Mesh,
  say: (line: string) => void = () => undefined,
  drainTimeout: Duration = 100,
): Promise<Hosted> {
  async function hold(what: string, ms: number, { signal }: Context): Promise<void> {
    say(`began ${what}`);
    signal.addEventListener("abort", () => say(`canceled ${what}`));
    await sleep(ms, undefined, { signal });
  }

  // Calls arrive before `host` has resolved.
  const { promise: info, resolve } = Promise.withResolvers<{ pid: number; instance: string }>();
  const hosted = await mesh.host(
    Worker,
    {
      work: () => info,
      hold: async (ms, context) => {
        await hold("hold", ms, context);
        return info;
      },
      holdSafely: async (ms, context) => {
        await hold("holdSafely", ms, context);
        return info;
      },
      count: async function* (ms, context) {
        say("began count");
        context.signal.addEventListener("abort", () => say("canceled count"));
        try {
          for (let n = 1; ; n++) {
            yield n;
            // The pace of the stream.
            await sleep(ms, undefined, { signal: context.signal });
          }
        } finally {
          say("ended count");
        }
      },
    },
    { drainTimeout },
  );
  resolve({ pid: process.pid, instance: hosted.info.instance });
  return hosted;
}
