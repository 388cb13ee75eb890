import { findBroker } from "@plexus/local";
import { startBroker, startCluster } from "@plexus/testing";
import { withFlushDelay } from "./flush-delay.ts";

export interface BrokerSetup {
  /** Each write is flushed before it is confirmed. */
  readonly flushed?: boolean;
  /** Each flush takes this much longer. */
  readonly flushMs?: number;
  /** A cluster in place of one broker. */
  readonly cluster?: boolean;
  /** The brokers of the cluster. Default: 3. */
  readonly size?: number;
}

export interface Brokers extends AsyncDisposable {
  readonly url: string;
  /** Of the first broker. */
  readonly monitorUrl: string;
  readonly version: string;
  readonly pids: readonly number[];
}

/** Starts the brokers of one sample. */
export async function startBrokers({
  flushed,
  flushMs = 0,
  cluster,
  size = 3,
}: BrokerSetup = {}): Promise<Brokers> {
  const options = {
    ...(flushed && { config: { jetstream: { sync_interval: "always" } } }),
    ...(flushMs > 0 && { binary: withFlushDelay((await findBroker()).path, flushMs) }),
  };
  const started = cluster ? await startCluster({ ...options, size }) : await startBroker(options);
  const brokers = "brokers" in started ? started.brokers : [started];
  return {
    url: started.url,
    monitorUrl: brokers[0]!.monitorUrl,
    version: brokers[0]!.version,
    pids: brokers.map(({ pid }) => pid!),
    [Symbol.asyncDispose]: () => started[Symbol.asyncDispose](),
  };
}
