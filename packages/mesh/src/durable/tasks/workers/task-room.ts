import { MeshError, memoryBudget, settledWithin, type Envelope, type Room } from "@plexus/core";
import { nowMs } from "../../../base/clock.ts";
import { Reference, isReference } from "../../../data/blobs/reference.ts";
import { depthOf, memoryQueue } from "../../../runtime/parts/room.ts";
import { ReplayRoom } from "../../records/replay-room.ts";
import type { Slot } from "./slot.ts";

/** The reason that the status of a task gives while the task waits for room. */
export const NO_ROOM = {
  code: "OVERLOADED",
  message: "Its host has no memory for its values until other work has ended.",
} as const;

/** A value is in memory as bytes, as the decoded value, and in what the handler makes of it. */
const COPIES = 4;
/** The number of slots bounds the memory of smaller values. */
const MIN_BYTES = 32 * 1024;
const LOOK_MS = 250;
/** By this time the budget has collected the garbage, and has tried a waiting child with the least memory that it needs. */
const CHILD_MS = 12_000;
/** How long a task waits for an idle holder that may be its ancestor, but is not known to wait for it. */
const DESCENDANT_MS = 300_000;

/** The slots of this process's tasks that hold room, each with the depth of its task. */
const holders = new Map<Slot, number>();
const hasIdleHolder = (): boolean => [...holders.keys()].some((slot) => slot.vacated);

/** The memory that one execution of a task has reserved for its large values and its records. */
export class TaskRoom {
  readonly #slot: Slot;
  readonly #agent: string;
  readonly #task: Envelope;
  #room: Room | undefined;
  #replay: ReplayRoom | undefined;
  #bytes = 0;
  #released = false;
  #askedMs = 0;
  #refusal: MeshError | undefined;

  constructor(slot: Slot, agent: string, task: Envelope) {
    this.#slot = slot;
    this.#agent = agent;
    this.#task = task;
  }

  get pending(): boolean {
    return this.#room?.pending !== undefined || this.#replay?.pending === true;
  }

  /** True if the task cannot begin here while an idle holder stays, which may be its own parent. */
  get isStuck(): boolean {
    if (this.#room?.pending === undefined) return false;
    return hasIdleHolder() && !memoryBudget.couldHold(this.#bytes);
  }

  /** Ends the wait of a stuck task with `MESSAGE_TOO_LARGE` if the memory that it needs is held by a task that waits for it. */
  refuseIfDeadlocked(id: string): void {
    const waitedMs = nowMs() - this.#askedMs;
    const idle = [...holders].filter(([slot]) => slot.vacated);
    // A holder that still works may free enough memory, so the task then waits for the longer time.
    const isDeadlocked = idle.some(([slot, depth]) =>
      idle.length === holders.size && [...slot.awaited()].includes(id)
        ? waitedMs >= CHILD_MS
        : waitedMs >= DESCENDANT_MS && depth < depthOf(this.#task),
    );
    if (!isDeadlocked) return;
    const text = `The values of ${this.#agent}.${this.#task.name} do not fit into the memory of its host beside those of a waiting task. Raise the host's memory limit, add a host, or pass smaller values.`;
    this.#refusal = new MeshError("MESSAGE_TOO_LARGE", text);
    this.release();
  }

  /**
   * Reserves room for a value or a reference, and returns a promise if the task must wait. Only its first value waits, because tasks that
   * held room while they waited for more would block each other.
   */
  reserve(payload: Uint8Array): Promise<void> | undefined {
    const bytes = isReference(payload) ? new Reference(payload).size : payload.length;
    if (bytes < MIN_BYTES || this.#released) return undefined;
    if (this.#room) {
      this.add(bytes);
      return undefined;
    }
    this.#bytes = COPIES * bytes;
    this.#askedMs = nowMs();
    this.#room = memoryBudget.reserve("task", memoryQueue(this.#agent, this.#task), this.#bytes, {
      depth: depthOf(this.#task),
    });
    return this.#wait(this.#room);
  }

  /** Opens the room for one read of the task's records. */
  forReplay(): ReplayRoom {
    this.#replay?.release();
    this.#replay = new ReplayRoom();
    if (this.#released) this.#replay.release();
    return this.#replay;
  }

  /** Counts a value that is in memory already. */
  add(bytes: number): void {
    if (this.#released) return;
    this.#bytes += COPIES * bytes;
    (this.#room ??= memoryBudget.take("task", 0)).resize(this.#bytes);
  }

  /** Releases the room, or ends the wait for it. */
  release(): void {
    this.#released = true;
    holders.delete(this.#slot);
    this.#room?.[Symbol.dispose]();
    this.#replay?.release();
  }

  /** A waiting task keeps its slot, so that the backlog stays at the broker. But a holder that waits for a child needs free slots to end. */
  async #wait(room: Room): Promise<void> {
    while (room.pending) {
      if (hasIdleHolder()) await this.#slot.waiting(this.#hold(room), undefined);
      else await settledWithin(room.pending, LOOK_MS);
    }
    await this.#hold(room);
    if (this.#refusal) throw this.#refusal;
  }

  async #hold(room: Room): Promise<void> {
    await room.pending;
    if (!this.#released) holders.set(this.#slot, depthOf(this.#task));
  }
}
