import { MeshError, cascadeOf, mapConcurrently, quote, type Topic } from "@plexus/core";
import { ignoring } from "../base/expected-errors.ts";
import { coalesced } from "../base/single-flight.ts";
import { queuedTasks } from "../durable/tasks/search/queued-tasks.ts";
import { sharedTasks } from "../durable/tasks/cancel-links.ts";
import { operatorName } from "../runtime/halts/requests.ts";
import type { Session } from "../session.ts";

const AT_ONCE = 8;

/** Throws `INVALID_INPUT` for arguments that `mesh.tasks.stopCascade` cannot use. */
export function checkStop(id: unknown, options: { readonly topic?: Topic }): void {
  if (typeof id !== "string" || id === "") refuse(`an id as a non-empty string, not ${quote(id)}`);
  const stray = Object.keys(options).find((name) => name !== "topic" && name !== "signal");
  if (stray) refuse(`the options topic and signal, not ${quote(stray)}`);
  const { topic } = options;
  if (topic !== undefined && !topic?.durable) refuse("the contract of a durable topic as topic");
}

function refuse(wanted: string): never {
  throw new MeshError("INVALID_INPUT", `mesh.tasks.stopCascade() takes ${wanted}.`);
}

/** Stops cascades. Stops that come together share their reads of the queue. */
export class CascadeStops {
  readonly #session: Session;
  readonly #shared = coalesced(() => this.#session.tasks.inAllStreams(sharedTasks));
  readonly #sweep = coalesced(() => this.#cancelStopped());

  constructor(session: Session) {
    this.#session = session;
  }

  /** `spared` lists the cascade's open tasks that go on, because other cascades need them too. */
  async stop(cascade: string): Promise<{ stopped: string; spared: string[] }> {
    const session = this.#session;
    const { halts } = session.requireOpen();
    const idsIn = (tasks: readonly { id: string; cascade: string }[] = []) => [
      ...new Set(tasks.filter((one) => one.cascade === cascade).map(({ id }) => id)),
    ];
    // The order names the shared tasks, so that no host has to ask before it cancels.
    const spares =
      halts.stops.get(cascade)?.spares ??
      idsIn(await this.#shared().catch(ignoring("UNAUTHORIZED")));
    const stop = { cascade, by: operatorName(session, undefined), at: Date.now() };
    await session.stopOrders.add(spares.length > 0 ? { ...stop, spares } : stop);
    session.audit?.record({ action: "task.cancel", target: cascade, details: { cascade: true } });
    const spared = idsIn(await this.#sweep().catch(ignoring("UNAUTHORIZED")));
    return { stopped: cascade, spared };
  }

  /**
   * A host ends a task only when it gets it, and a postponed task would block its key until then.
   * A task that this role may not cancel is left to its host. Returns the tasks that are spared.
   */
  async #cancelStopped() {
    const { tasks } = this.#session;
    const { halts } = this.#session.requireOpen();
    const open = await tasks.inAllStreams((services) =>
      queuedTasks(services, ({ lineage }) => {
        const cascade = cascadeOf(lineage);
        if (!cascade || !halts.stops.has(cascade.id)) return undefined;
        return { cascade: cascade.id, isSpared: halts.stopOf(cascade) === undefined };
      }),
    );
    const stopped = open.filter(({ isSpared }) => !isSpared);
    await mapConcurrently(stopped, AT_ONCE, ({ id, agent }) =>
      tasks.open(id, agent).cancel().catch(ignoring("NO_TASK", "UNAUTHORIZED")),
    );
    return open.filter(({ isSpared }) => isSpared);
  }
}
