import {
  ChurnMap,
  MeshError,
  memoryBudget,
  raceSignal,
  settledWithin,
  type Envelope,
  type Room,
} from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { memoryQueue } from "../../runtime/parts/room.ts";

/** The size that is assumed for a thread until it has been read. */
const unreadBytes = (): number => Math.min(4 * 1024 * 1024, Math.floor(memoryBudget.limit / 40));
/** The memory of a turn or run besides its state. */
const BASE_BYTES = 48 * 1024;
/** A state is in memory as values, and again in the records or prompts that are made of it. */
const COPIES = 3;

/** The commands that wait for one thread. They share a promise, and so keep their order whichever of their rooms is admitted. */
interface Waiters {
  readonly rooms: Set<Room>;
  readonly admitted: PromiseWithResolvers<void>;
}

/** The memory that the open threads of a partition have reserved. A thread waits for its room before it is read. */
export class ThreadRooms {
  readonly #held = new ChurnMap<string, Room>();
  readonly #waiting = new Map<string, Waiters>();
  readonly #entity: string;
  readonly #isOpen: (thread: string) => boolean;

  constructor(entity: string, isOpen: (thread: string) => boolean) {
    this.#entity = entity;
    this.#isOpen = isOpen;
  }

  /** Returns a promise if the command must wait for its thread's room. Without a `queue`, it never waits. */
  forCommand(
    request: Envelope,
    queue: string | undefined,
    deadlineMs: number,
    signal: AbortSignal,
  ): Promise<void> | undefined {
    if (queue === undefined) return undefined;
    const wait = (room: Promise<void>) => awaitRoom(raceSignal(room, signal), deadlineMs);
    return this.#enter(
      request.recipient ?? "",
      `${memoryQueue(this.#entity, request)} ${queue}`,
      wait,
    );
  }

  /** Returns a promise if a thread must wait before it is resumed. */
  toResume(thread: string, signal: AbortSignal): Promise<void> | undefined {
    return this.#enter(thread, this.#entity, (room) => raceSignal(room, signal));
  }

  /** Notes the stored size of a thread that is open. */
  resize(thread: string, storedBytes: number): void {
    const bytes = BASE_BYTES + COPIES * storedBytes;
    const room = this.#held.get(thread);
    if (room) room.resize(bytes);
    else this.#hold(thread, memoryBudget.take("thread", bytes));
  }

  /** Releases the room of a thread, unless the thread is open. */
  release(thread: string): void {
    if (this.#isOpen(thread)) return;
    this.#held.get(thread)?.[Symbol.dispose]();
    this.#held.delete(thread);
  }

  releaseAll(): void {
    for (const thread of this.#held.keys()) this.release(thread);
  }

  #enter(
    thread: string,
    queue: string,
    wait: (room: Promise<void>) => Promise<void>,
  ): Promise<void> | undefined {
    if (this.#held.has(thread)) return undefined;
    const room = memoryBudget.reserve("thread", queue, unreadBytes());
    if (room.pending) return this.#wait(thread, room, wait);
    this.#hold(thread, room);
    return undefined;
  }

  async #wait(
    thread: string,
    room: Room,
    wait: (room: Promise<void>) => Promise<void>,
  ): Promise<void> {
    const { rooms, admitted } = this.#waiting.getOrInsertComputed(thread, () => ({
      rooms: new Set<Room>(),
      admitted: Promise.withResolvers<void>(),
    }));
    rooms.add(room);
    void room.pending?.then(() => (rooms.delete(room) ? this.#hold(thread, room) : undefined));
    try {
      await wait(admitted.promise);
    } catch (error) {
      if (rooms.delete(room) && rooms.size === 0) this.#waiting.delete(thread);
      if (this.#held.get(thread) !== room) room[Symbol.dispose]();
      throw error;
    }
  }

  /** Gives the thread its room, which the other commands that wait for this thread then share. */
  #hold(thread: string, room: Room): void {
    this.#held.set(thread, room);
    const others = this.#waiting.get(thread);
    this.#waiting.delete(thread);
    for (const other of others?.rooms ?? []) other[Symbol.dispose]();
    others?.rooms.clear();
    others?.admitted.resolve();
  }
}

/** Awaits room for a command. Rejects with `OVERLOADED` well before the deadline, which tells the client of a thread to keep asking. */
async function awaitRoom(room: Promise<void>, deadlineMs: number): Promise<void> {
  if (await settledWithin(room, Math.max(0, (deadlineMs - nowMs()) / 2))) return room;
  const text = "The host has no memory for this work until other work has ended.";
  throw new MeshError("OVERLOADED", text, { details: { retryAfterMs: 0, waitsFor: "memory" } });
}
