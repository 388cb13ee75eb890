import { MeshError, isMeshError } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { Option, type Command } from "commander";
import { decisionCommand } from "../dead-letters/choice.ts";
import { note, print, printJson } from "../terminal/output.ts";
import { noteChildrenLeft } from "./left-running.ts";
import { wholeTaskId } from "../arguments/short-id.ts";

/** `plexus task cancel` */
export function taskCancelCommand(): Command {
  return decisionCommand({
    verb: "cancel",
    description: "end tasks for good, running or not",
    done: "canceled",
    async decide(mesh, id, { json, cascade }) {
      if (cascade) return stopCascade(mesh, id, json);
      const task = mesh.tasks.get(id);
      if (!(await task.cancel())) {
        const { state } = await task.status();
        throw new MeshError("CONFLICT", `Task ${id} has ended before: ${state}.`, {
          retryable: false,
        });
      }
      if (!json) print(`canceled ${id}`);
      const left = await noteChildrenLeft(mesh, [id]);
      if (json) printJson({ canceled: id, ...left });
    },
    afterAll: noteChildrenLeft,
  })
    .addOption(
      new Option(
        "--cascade",
        "end all that its first event causes; also takes an event's id",
      ).conflicts("all"),
    )
    .addHelpText("after", "With an id, exits 1 (CONFLICT) when the task has ended before.");
}

async function stopCascade(mesh: Mesh, typed: string, json: boolean | undefined): Promise<void> {
  const { stopped, spared, groups } = await mesh.tasks
    .stopCascade(typed)
    .catch(async (error: unknown) => {
      if (!isMeshError(error, "NO_TASK")) throw error;
      return mesh.tasks.stopCascade(
        await wholeTaskId(mesh, typed).catch(() => Promise.reject(error)),
      );
    });
  if (json)
    printJson({
      stopped,
      ...(spared.length > 0 && { running: spared }),
      ...(groups && { groups }),
    });
  else print(`stopped the cascade ${stopped}`);
  for (const { id, name } of groups ?? [])
    note(
      `What a group of ${name} has sent goes on, because more than five cascades took part. List it with plexus why ${id}, and end it with plexus task cancel or plexus topic skip.`,
    );
  if (spared.length > 0) note("These tasks go on, because other cascades need them too:");
  for (const id of spared) note(`  plexus task cancel ${id}`);
}
