import type { Directory, InstanceInfo } from "../../runtime/directory.ts";
import type { HostedPartition } from "./hosted-partition.ts";

/**
 * Resolves when the partition can be released: when its slow work has ended, or as soon as there is a successor that accepts the results of
 * former owners, even one that starts later. Until then this instance stays the owner, because no other could record the results.
 */
export async function quiesceForSuccessor(
  partition: HostedPartition,
  directory: Directory,
  self: InstanceInfo,
): Promise<void> {
  const successor = Promise.withResolvers<void>();
  const look = (): void => {
    const others = [...directory.peers()].filter(
      ({ id, info }) => info.agent === self.agent && id !== self.instance,
    );
    if (others.length > 0 && others.every(({ info }) => info.collects)) successor.resolve();
  };
  const unwatch = directory.watch(({ instance }) => instance.agent === self.agent && look());
  look();
  await partition.quiesce(successor.promise).finally(unwatch);
}
