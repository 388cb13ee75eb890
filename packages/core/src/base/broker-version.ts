/**
 * The oldest nats-server that Plexus runs on. Earlier ones rewrite stored messages without a flush,
 * so that a power failure can lose confirmed writes (pull requests 8475 and 8629 of nats-server).
 */
export const OLDEST_BROKER = "2.15.1";

/**
 * The first nats-server that also flushes the folder of each new file. Earlier ones rely on the
 * file system for that (commits 2a2ab235f and 47b09a60e of nats-server).
 */
export const FLUSHING_BROKER = "2.15.4";

/** Orders two dotted versions as a sort function does; a pre-release suffix is ignored. */
export function compareVersions(a: string, b: string): number {
  const [x, y] = [a, b].map((version) => version.split("-")[0]!.split(".").map(Number));
  for (let i = 0; i < 3; i += 1) {
    const difference = (x![i] ?? 0) - (y![i] ?? 0);
    if (difference !== 0) return difference;
  }
  return 0;
}

export function isSupportedBroker(version: string): boolean {
  return compareVersions(version, OLDEST_BROKER) >= 0;
}
