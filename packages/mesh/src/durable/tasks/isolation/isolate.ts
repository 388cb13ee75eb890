import { token, MeshError } from "@plexus/core";
import type { Entities } from "../../entities/entities.ts";
import { sharedHistory } from "../../../transport/stores/entity-store.ts";
import { assertSameIsolation } from "../../../runtime/isolation.ts";
import type { Runtime } from "../../../runtime/runtime.ts";
import type { TaskServices } from "../services.ts";
import { Move, type Moved } from "./move.ts";
import type { TaskRouter } from "./task-router.ts";

/** The agents and entities for which `mesh.isolate` creates streams. */
export interface IsolateOptions {
  /** Names of agents that take tasks. */
  readonly agents?: readonly string[];
  /** Names of entities; `workflow-<name>` for a graph, `workspace` for workspaces. */
  readonly entities?: readonly string[];
  readonly signal?: AbortSignal;
}

interface IsolateContext {
  readonly tasks: TaskRouter;
  readonly entities: Entities;
  requireOpen(): Runtime;
}

/** Implements `mesh.isolate`. Checks all preconditions before it changes anything. */
export async function isolate(
  context: IsolateContext,
  { agents = [], entities = [], signal }: IsolateOptions,
): Promise<Moved> {
  const runtime = context.requireOpen();
  for (const name of [...agents, ...entities]) token("Agent", name);
  const shared = context.tasks.services(undefined);
  const bound: string[] = [];
  for (const name of entities) {
    const { store } = context.entities.servicesOf(name);
    if (await store.hasShared("journal")) bound.push(name);
    else if (runtime.trust && (await store.hasShared("commands"))) {
      const text = `Commands for ${name} wait in the shared stream, and only their senders may sign them anew. Name ${name} in isolated.except; or send them again, and purge ${runtime.subjects.mesh}.cmd.${name}.* there.`;
      throw new MeshError("INVALID_CONTRACT", text);
    }
  }
  if (bound.length > 0) throw sharedHistory(bound, runtime.isolated);
  for (const name of [...agents, ...entities]) assertSameIsolation(runtime, name);

  const move = new Move(shared, signal);
  const moving = new Map<string, TaskServices>();
  // An entity has task streams only for its dead letters, so they are created here only if there are letters to move.
  const withTasks = [...agents];
  for (const name of entities)
    if (await context.tasks.services(name).store.isShared()) withTasks.push(name);
  for (const name of withTasks) {
    signal?.throwIfAborted();
    const own = context.tasks.services(name);
    if (await own.store.isShared()) moving.set(name, own);
    await own.store.create(moving.has(name));
  }
  if (moving.size > 0) await move.tasks(moving);
  for (const name of withTasks) await context.tasks.services(name).store.moved();
  for (const name of entities) {
    signal?.throwIfAborted();
    const { store } = context.entities.servicesOf(name);
    const waiting = await store.hasShared("commands");
    await store.create(waiting);
    if (waiting) await move.commands(name);
    await store.moved();
  }
  return move.moved;
}
