import {
  cancelChild,
  mapConcurrently,
  settledWithin,
  type RunChild,
  type ThreadHandover,
} from "@plexus/core";
import type { RunEvent } from "../model/event.ts";
import type { RunState } from "../model/run.ts";

/** The part of the recorder that {@link RunChildren} uses. */
export interface ChildRecorder {
  readonly run: RunState;
  readonly active: boolean;
  readonly handover: ThreadHandover | undefined;
  /** Applies the events, and stores them in one write. */
  takeAll(events: readonly RunEvent[]): void;
  stored(): Promise<void> | undefined;
}

/** A name for a run that is the same in every process. */
export function runName(graph: string, thread: string, run: string): string {
  return JSON.stringify([graph, thread, run]);
}

const AT_ONCE = 16;
/** How long a canceled run waits for its children before it ends. The host goes on canceling them afterwards. */
const WAIT_MS = 5_000;

/** The tasks and runs that are canceled with a run. They are recorded in its thread, so that any later owner finds them. */
export class RunChildren {
  readonly #recorder: ChildRecorder;
  readonly #nameOf: (run: string) => string;
  readonly #client: string | undefined;
  /** Set once the children are being canceled. Never rejects. */
  canceling: Promise<unknown> | undefined;

  /** @param client the connection that hosts the graph, if one does */
  constructor(recorder: ChildRecorder, nameOf: (run: string) => string, client?: string) {
    this.#recorder = recorder;
    this.#nameOf = nameOf;
    this.#client = client;
  }

  /** Records a child task or run, so that it is canceled together with the run whose id is `run`. */
  tie(run: string, child: RunChild): void {
    const state = this.#recorder.run;
    if (state.run !== run) return;
    const parent = this.#nameOf(run);
    const key = keyOf(child);
    if (state.canceled) this.#cancel([child], parent); // the node ignored its abort signal
    if (state.children?.[key]?.parent !== parent) this.#record({ key, tied: { parent, child } });
  }

  /** Forgets a child that has ended. */
  untie(run: string, child: RunChild): void {
    const state = this.#recorder.run;
    const key = keyOf(child);
    if (state.run === run && state.children?.[key] !== undefined) this.#record({ key });
  }

  /** Lowers the run's count of takeovers by one. No event says that, so it unties a child that does not exist. */
  discountTakeover(): void {
    this.#record({ key: "" }, 1);
  }

  stored(): Promise<void> | undefined {
    return this.#recorder.active ? this.#recorder.stored() : undefined;
  }

  /** Cancels the recorded children and the questions if the run is canceled. This is idempotent, so each new owner of the run calls it. */
  cancelIfDue(): void {
    const { run, canceled, children = {} } = this.#recorder.run;
    if (!canceled) return;
    const parent = this.#nameOf(run);
    // A fork has a copy of the state, but the children belong to the original.
    const own = Object.values(children).filter((tied) => tied.parent === parent);
    const all = own.map(({ child }) => child);
    if (all.length > 0 || this.#recorder.handover) this.#cancel(all, parent);
  }

  #record(change: Omit<Extract<RunEvent, { type: "child" }>, "type" | "task">, discount = 0): void {
    const { tasks, takeovers } = this.#recorder.run;
    const task = tasks[0]?.id;
    if (!this.#recorder.active || task === undefined) return;
    // Any event resets the count of takeovers without progress. A new child is no progress, so restore the count.
    const recount = Array.from(
      { length: takeovers - discount },
      () => ({ type: "takeover" }) as const,
    );
    this.#recorder.takeAll([{ type: "child", task, ...change }, ...recount]);
  }

  /** Cancels children once the parent's cancellation is stored. Until then, another process might still continue the parent. */
  #cancel(children: readonly RunChild[], parent: string): void {
    const all = Promise.resolve(this.#recorder.stored()).then(() =>
      Promise.all([
        this.#recorder.handover?.withdrawQuestions?.(parent, "was canceled"),
        mapConcurrently(children, AT_ONCE, async (child) =>
          cancelChild(child, parent, this.#client),
        ),
      ]),
    );
    this.canceling = Promise.all([this.canceling, settledWithin(all, WAIT_MS)]);
  }
}

function keyOf(child: RunChild): string {
  return "task" in child ? child.task : runName(child.graph, child.thread, child.run);
}
