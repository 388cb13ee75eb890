import type { Directory, InstanceInfo } from "../../runtime/directory.ts";
import type { HostedPartition } from "./hosted-partition.ts";

/**
 * Resolves when the partition can be released: when its slow work has ended, or as soon as another
 * instance runs. Until then this instance stays the owner, because no other could record the results.
 */
export async function quiesceForSuccessor(
  partition: HostedPartition,
  directory: Directory,
  self: InstanceInfo,
): Promise<void> {
  const successor = Promise.withResolvers<void>();
  const look = (): void => {
    if (directory.instancesOf(self.agent).some(({ id }) => id !== self.instance))
      successor.resolve();
  };
  const unwatch = directory.watch(({ instance }) => instance.agent === self.agent && look());
  look();
  await partition.quiesce(successor.promise).finally(unwatch);
}
