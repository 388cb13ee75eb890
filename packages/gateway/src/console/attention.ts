import { Workspaces } from "@plexus/core";
import { holdersOf, pausedLoops, storageReader, storedDataOf, waitingWork } from "@plexus/mesh";
import { z } from "zod";
import { read, type Backend } from "./frame/route.ts";

const MAX_WORKSPACES = 100;

const nothing = z.object({});

/** Routes for the problems that have no page of their own. Each kind has its own route, so that one failure hides no other kind. */
export const attentionRoutes = ({ mesh }: Backend) => ({
  "attention/storage": read(nothing, storageReader(mesh)),
  "attention/partitions": read(nothing, async () =>
    [...Map.groupBy(await mesh.agents.shards(), ({ entity }) => entity)]
      .map(([entity, shards]) => ({
        entity,
        of: shards.length,
        ownerless: shards.filter(({ state }) => state !== "held").length,
        hosts: mesh.agents(entity).length,
      }))
      .filter(({ ownerless }) => ownerless > 0),
  ),
  "attention/waiting": read(nothing, () => waitingWork(mesh)),
  "attention/holders": read(nothing, async () => {
    const topics = await mesh.topics();
    const all = topics.map(async (info) => holdersOf(info, await mesh.topics.lag(info.topic)));
    return (await Promise.all(all)).flat();
  }),
  "attention/loops": read(nothing, () => pausedLoops(mesh)),
  "attention/conflicts": read(nothing, async () => {
    if (mesh.agents(Workspaces.name).length === 0) return [];
    const names = (await storedDataOf(mesh).workspaces()).slice(0, MAX_WORKSPACES);
    const open = names.map(async (workspace) =>
      (await mesh.workspace(workspace).conflicts()).map(({ id, by, message }) => ({
        workspace,
        id,
        by,
        message,
      })),
    );
    return (await Promise.all(open)).flat();
  }),
  "attention/halts": read(nothing, () =>
    mesh.halts().map(({ agent = "*", capability, by, at, reason }) => ({
      target: capability ? `${agent}.${capability}` : agent,
      by,
      at,
      reason,
    })),
  ),
});
