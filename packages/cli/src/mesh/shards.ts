import { MeshError } from "@plexus/core";
import type { Mesh, ShardInfo } from "@plexus/mesh";
import type { Command } from "commander";
import { lastRebalance } from "./last-rebalance.ts";
import { meshCommand, nameArgument, type MeshOptions } from "../arguments/mesh-options.ts";
import { ago, elapsed, paint, print, printJson } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";

interface ShardsOptions extends MeshOptions {
  readonly all?: true;
}

const OWNERS = ["ENTITY", "OWNER", "STATE", "PARTITIONS"];
const SHARDS = ["ENTITY", "PARTITION", "OWNER", "STATE", "EPOCH", "FOR"];
const MOVES = ["ENTITY", "FROM", "TO", "PARTITIONS"];
const COLORS = { held: "green", free: "yellow", lost: "red" } as const;

/** `plexus shards` */
export function shardsCommand(): Command {
  return meshCommand("shards", "show who owns the partitions of entities, and what moved last")
    .argument("[entity]", "only this entity", nameArgument)
    .option("--all", "a row for each partition, not for each owner")
    .addHelpText(
      "after",
      "\nSTATE is held, free (handed back), or lost: its owner is not there, and its lease has not run out. EPOCH is the owner's fencing token.",
    )
    .inspectAction(show);
}

async function show(mesh: Mesh, entity: string | undefined, options: ShardsOptions): Promise<void> {
  const shards = await mesh.agents.shards(entity);
  if (entity !== undefined && shards.length === 0) {
    throw new MeshError(
      "NO_AGENT",
      `No process has ever hosted entity ${entity} in mesh ${mesh.mesh}.`,
    );
  }
  const rebalance = lastRebalance(shards);
  if (options.json) {
    printJson({ shards, lastMovement: rebalance });
    return;
  }
  if (shards.length === 0) {
    print(`No entities in mesh ${mesh.mesh}.`);
    return;
  }
  if (options.all) printTable(SHARDS, shards.map(shardRow), { spare: ["EPOCH"] });
  else printTable(OWNERS, ownerRows(shards));
  if (rebalance === undefined) return;
  print("");
  const moved = rebalance.moves.reduce((sum, { partitions }) => sum + partitions.length, 0);
  print(`The last change, ${ago(rebalance.at)}, moved ${moved} of ${shards.length} partitions:`);
  const rows = rebalance.moves.map(({ entity: of, from, to, partitions }) => [
    paint("bold", of),
    from,
    to,
    options.all ? partitions.join(",") : String(partitions.length),
  ]);
  printTable(MOVES, rows, { cut: ["PARTITIONS"] });
}

function ownerRows(shards: readonly ShardInfo[]): string[][] {
  const groups = Map.groupBy(shards, ({ entity, owner, state }) => `${entity} ${owner} ${state}`);
  return [...groups.values()].map((group) => {
    const { entity, owner = "?", state } = group[0]!;
    return [paint("bold", entity), owner, paint(COLORS[state], state), String(group.length)];
  });
}

function shardRow({ entity, partition, owner, state, epoch, since }: ShardInfo): string[] {
  return [
    paint("bold", entity),
    String(partition),
    owner ?? "?",
    paint(COLORS[state], state),
    epoch === undefined ? "-" : String(epoch),
    since === undefined ? "-" : elapsed(since),
  ];
}
