import { MeshError, toMs, type Entity } from "@plexus/core";
import type { CommandHandler } from "./command-execution.ts";
import type { EntityHostOptions } from "../../data/partitions/host-options.ts";
import { EntityPartition } from "./entity-partition.ts";
import type { PartitionMaker } from "../../data/partitions/hosted-partition.ts";
import { pastOf } from "./history.ts";
import { CommandLetters } from "./command-letters.ts";
import { StatedCommands } from "./stated-commands.ts";

/** Returns the factory for an entity's partitions. Throws `INVALID_CONTRACT` if a command has no handler. */
export function entityPartitions(
  { name, commands }: Entity,
  handlers: Readonly<Record<string, CommandHandler>>,
  { passivateAfter = "5m" }: EntityHostOptions,
): PartitionMaker {
  const byName = new Map(
    Object.keys(commands).map((command) => {
      const handler = handlers[command];
      if (typeof handler === "function") return [command, handler] as const;
      throw new MeshError("INVALID_CONTRACT", `Entity ${name}: no handler for ${command}.`);
    }),
  );
  const passivateMs = toMs(passivateAfter);
  let letters: CommandLetters;
  let stated: StatedCommands;
  return {
    lasting: false,
    outlivesLease: true,
    stateAt: ({ services, contract }, key, at) =>
      pastOf(services, contract, key, { isHost: true }).at(at),
    hostedBy(host) {
      letters = new CommandLetters(host);
      stated = new StatedCommands(host);
    },
    make: (host, partition, epoch) =>
      new EntityPartition(host, byName, letters, stated, passivateMs, partition, epoch),
  };
}
