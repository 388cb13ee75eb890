import { setTimeout as sleep } from "node:timers/promises";
import * as assistant from "@plexus/assistant";
import type { Mesh } from "@plexus/mesh";
import type { NodeProcess } from "@plexus/testing";
import * as workflow from "@plexus/workflow";
import * as contracts from "../upgrade/programs/paid-contracts.ts";

export const KINDS = ["conversation", "run", "command", "task"] as const;
export type Kind = (typeof KINDS)[number];

/** How many instances this host has found certainly dead. */
export function deathsLogged(host: NodeProcess): number {
  return host.stderr().split("another host has died").length - 1;
}

/** Resolves when so many hosts own partitions of the assistant, the graph and the entity. */
export async function untilShared(mesh: Mesh, hosts: number): Promise<void> {
  for (const untilMs = performance.now() + 60_000; performance.now() < untilMs; await sleep(100)) {
    const shards = await mesh.agents.shards();
    const owners = new Set(shards.map(({ owner }) => owner));
    if (owners.size === 3 * hosts && !owners.has(undefined)) return;
  }
  throw new Error(`The ${hosts} hosts do not share the partitions.`);
}

/** Starts one piece of work on the hosts of `upgrade/programs/paid-host.ts`, and resolves at its end. */
export function workOf(
  mesh: Mesh,
  patience: Parameters<typeof contracts.paidWork>[0],
  code = { assistant, workflow, contracts },
) {
  const { Desk, Till, graph } = code.contracts.paidWork(patience);
  const works: Record<Kind, (id: string) => Promise<unknown>> = {
    conversation: (id) => code.assistant.conversation(mesh, "support", id).send(id).result,
    run: (id) => code.workflow.remoteGraph(mesh, graph).invoke({ id }, { thread: id }),
    command: (id) => mesh.get(Till, id).pay(id, { timeout: "60s" }),
    task: async (id) => (await mesh.submit(Desk, "pay", id)).result(),
  };
  return works;
}
