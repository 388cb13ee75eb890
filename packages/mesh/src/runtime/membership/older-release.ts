import type { Logger } from "../../base/log.ts";
import type { Directory } from "../directory.ts";

/** Logs one warning when the first instance of a release before 0.5.0 appears in the directory. */
export function warnOfOlderRelease(directory: Directory, log: Logger): void {
  const unwatch = directory.watch(({ instance: info }) => {
    // A host without Plexus announces neither field, and every release since 0.5.0 announces both.
    if (!info.obeysHalts || info.features) return;
    unwatch();
    const { agent, instance, host, pid } = info;
    log.warn(
      { agent, instance, older: { host, pid } },
      `A host of ${agent} runs a Plexus older than 0.5.0, which cannot share a mesh with this release. Stop all such processes, or upgrade them to 0.5.0 first.`,
    );
  });
}
