import {
  MeshError,
  canceledError,
  didYouMean,
  onAbort,
  toTimerMs,
  type Duration,
} from "@plexus/core";
import type { Directory } from "../directory.ts";

/** Options of `mesh.agents.waitFor`. */
export interface WaitForOptions {
  /** How many live instances to wait for. Default 1. */
  readonly instances?: number;
  /** How long to wait. Default 30 s. */
  readonly timeout?: Duration;
  readonly signal?: AbortSignal;
}

/**
 * Resolves once an agent has the given number of live instances. Rejects with `NO_AGENT` on timeout, with `CANCELED` on abort, or with the
 * reason of `ended`, which fires when the connection is closed.
 */
export async function waitForAgent(
  directory: Directory,
  ended: AbortSignal,
  mesh: string,
  agent: string,
  { instances = 1, timeout = "30s", signal }: WaitForOptions,
): Promise<void> {
  const timeoutMs = toTimerMs(timeout);
  ended.throwIfAborted();
  const found = (): number => directory.counts().get(agent) ?? 0;
  if (found() >= instances) return;
  const { promise: enough, resolve, reject } = Promise.withResolvers<void>();
  const timer = setTimeout(() => {
    const meant = found() === 0 ? didYouMean(agent, directory.agents()) : "";
    const { blindness } = directory;
    const why = blindness === undefined ? meant : ` ${blindness.message}`;
    const text = `${found()} of ${instances} instances of agent ${agent} are in mesh ${mesh}.${why}`;
    reject(new MeshError("NO_AGENT", text, { cause: blindness }));
  }, timeoutMs);
  const stops = [
    directory.watch(() => {
      if (found() >= instances) resolve();
    }),
    onAbort(ended, () => reject(ended.reason)),
    onAbort(signal, () => {
      const options = { cause: signal?.reason };
      reject(canceledError(`No longer waiting for ${agent}.`, options));
    }),
  ];
  try {
    await enough;
  } finally {
    clearTimeout(timer);
    for (const stop of stops) stop();
  }
}
