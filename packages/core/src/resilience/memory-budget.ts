/** The purpose of a reservation: a large request, the files of a prompt, the state of a conversation or run, or the values of a task. */
type MemoryUse = "request" | "files" | "thread" | "task";

/** The bytes that one piece of work has reserved. Disposing releases them, or gives up the wait. */
export interface Room extends Disposable {
  /** Set while the work must wait. Resolves when the work may begin, or when the room is disposed. */
  readonly pending: Promise<void> | undefined;
  /** Corrects the size, without waiting. Growth delays only the work that has not begun. */
  resize(bytes: number): void;
}

/** The budget's view of one cache. */
export interface CacheAccount {
  bytes: number;
  /** Drops the oldest entry, and reports that to {@link MemoryBudget.cached}. */
  evict(): void;
}

interface Reservation extends Room {
  bytes: number;
  state: "waiting" | "held" | "released";
  pending: Promise<void> | undefined;
  endWait: (() => void) | undefined;
}

/** Measures the process, in bytes. */
interface Gauges {
  used(): number;
  /** The distance to the limit at which the process would die. */
  free(): number;
}

interface QueueOptions {
  /** True if this work ends without waiting for other work, so that other leaves can safely wait for it. */
  readonly leaf?: boolean;
  /** The hops from the root request. Work of equal depth is not parent and child, so its oversized pieces take turns. */
  readonly depth?: number;
}

/** Work that waits in arrival order. */
interface Queue extends QueueOptions {
  readonly name: string;
  readonly use: { bytes: number; waiting: number };
  readonly waiting: Set<Reservation>;
  holders: number;
  /** True if no work of this queue has begun or ended since the last check. */
  stalled: boolean;
  /** How long the first waiting piece has been the first. */
  firstMs: number;
}

const MIB = 1024 * 1024;
/** The memory of an idle host, which no work can use. */
const IDLE_BYTES = 128 * MIB;
/** The budget's share of the remaining memory. The rest is for garbage that V8 has not collected yet, and for the user's code. */
const MEMORY_SHARE = 0.4;
const HEAP_SHARE = 0.6;
const MIN_BYTES = 16 * MIB;
/** Each of the four uses may always fill a tenth of the budget, so that a crowd of photos delays no plain message. */
const OWN_SHARE = 0.1;
const COMMON_SHARE = 1 - 3 * OWN_SHARE;
const CACHE_SHARE = 1 / 3;
/** Caches keep this share beside any work. Without it, each command would load its key again, and each search pay for its embeddings. */
const MIN_CACHE_SHARE = 0.05;
/** Larger work begins with a garbage collection. */
const LARGE_SHARE = 0.25;
/** The part of its estimate that a piece needs in any case: for its bytes, its decoded value and the buffers of the transfer. */
const CERTAIN_SHARE = 0.6;
const STALL_MS = 1_000;
/** For so long, the measured memory may not show a piece that has begun. */
const LOADING_MS = 5_000;
/** How long later work may overtake the first piece of a stalled queue. */
const OVERTAKE_MS = 10_000;
/** How long a piece waits for others to end although it could run beside them. The time is bounded, because they may depend on it. */
const ALONE_MS = 30_000;

const heapStatistics = () => process.getBuiltinModule("node:v8").getHeapStatistics();

function limitOfProcess(): number {
  const ofMemory = ((process.constrainedMemory() || Infinity) - IDLE_BYTES) * MEMORY_SHARE;
  const ofHeap = heapStatistics().heap_size_limit * HEAP_SHARE;
  return Math.floor(Math.max(MIN_BYTES, Math.min(ofMemory, ofHeap)));
}

const ofProcess: Gauges = {
  used() {
    const { used_heap_size, external_memory } = heapStatistics();
    return used_heap_size + external_memory;
  },
  free: () => (process.constrainedMemory() || Infinity) - process.memoryUsage.rss(),
};

let collectGarbage: (() => void) | undefined;

/** V8 does not count buffers toward its limit, so the garbage of one large piece may still be there when the next one is at its peak. */
function collectGarbageSoon(): void {
  if (collectGarbage === undefined) {
    process.getBuiltinModule("node:v8").setFlagsFromString("--expose-gc");
    collectGarbage = process.getBuiltinModule("node:vm").runInNewContext("gc") as () => void;
  }
  setImmediate(collectGarbage);
}

/** The pauses between overtakings double, so that the first piece gets its turn, and so does later work that a holder needs. */
const mayOvertake = (firstMs: number): boolean =>
  firstMs < OVERTAKE_MS || Number.isInteger(Math.log2(firstMs / OVERTAKE_MS));

const firstOf = ({ waiting }: Queue): Reservation => waiting.values().next().value!;

/**
 * The bytes that open work and caches share. Work waits until its estimated size fits, and caches give way to work. Each queue may
 * run one piece, whatever its size. So work that holds room can wait for the work of another queue without a deadlock.
 */
export class MemoryBudget {
  /** The reserved bytes and the number of waiting pieces, for each use. */
  readonly uses: Readonly<Record<MemoryUse, Queue["use"]>> = {
    request: { bytes: 0, waiting: 0 },
    files: { bytes: 0, waiting: 0 },
    thread: { bytes: 0, waiting: 0 },
    task: { bytes: 0, waiting: 0 },
  };
  readonly #gauges: Gauges;
  readonly #queues = new Map<string, Queue>();
  /** The queues in which work waits. */
  readonly #blocked = new Set<Queue>();
  readonly #caches = new Set<CacheAccount>();
  readonly #oversized = new Map<Reservation, { readonly queue: Queue; readonly sinceMs: number }>();
  #limit: number | undefined;
  #held = 0;
  #heldByLeaves = 0;
  #cached = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(limit?: number, gauges = ofProcess) {
    this.#limit = limit;
    this.#gauges = gauges;
  }

  get limit(): number {
    return (this.#limit ??= limitOfProcess());
  }

  get cachedBytes(): number {
    return this.#cached;
  }

  /** Asks for room. Work that other work may wait for needs a `queueName` of its own. */
  reserve(use: MemoryUse, queueName: string, bytes: number, options: QueueOptions = {}): Room {
    const queue = this.#queue(use, queueName, options);
    const reservation = this.#reservation(queue, bytes);
    if (queue.waiting.size === 0 && this.#fits(queue, bytes)) this.#admit(queue, reservation);
    else {
      reservation.pending = new Promise((resolve) => (reservation.endWait = resolve));
      if (this.#isOversized(queue, bytes) && queue.waiting.size === 0) this.#collectFor(bytes);
      queue.waiting.add(reservation);
      queue.use.waiting++;
      this.#blocked.add(queue);
      this.#timer ??= setInterval(() => this.#relieveStalls(), STALL_MS).unref();
    }
    return reservation;
  }

  /** Counts bytes that are in memory already, and so cannot wait. */
  take(use: MemoryUse, bytes: number): Room {
    const queue = this.#queue(use, "", {});
    const reservation = this.#reservation(queue, bytes);
    this.#admit(queue, reservation);
    return reservation;
  }

  /** Whether the process could hold the least that a piece needs beside what it holds now. */
  couldHold(bytes: number): boolean {
    return bytes * CERTAIN_SHARE <= this.#gauges.free();
  }

  /** Notes that a cache has grown or shrunk by `bytes`. */
  cached(account: CacheAccount, bytes: number): void {
    account.bytes += bytes;
    this.#cached += bytes;
    if (account.bytes > 0) this.#caches.add(account);
    else this.#caches.delete(account);
    if (bytes > 0) this.#trimCaches();
  }

  #queue(use: MemoryUse, queueName: string, options: QueueOptions): Queue {
    const name = `${use} ${queueName}`;
    return this.#queues.getOrInsertComputed(name, () => ({
      name,
      use: this.uses[use],
      waiting: new Set<Reservation>(),
      holders: 0,
      stalled: false,
      firstMs: 0,
      ...options,
    }));
  }

  #reservation(queue: Queue, estimate: number): Reservation {
    const reservation: Reservation = {
      bytes: estimate,
      state: "waiting",
      pending: undefined,
      endWait: undefined,
      resize: (bytes) => {
        const growth = bytes - reservation.bytes;
        reservation.bytes = bytes;
        if (reservation.state === "held") this.#count(queue, growth);
        if (growth < 0) this.#advance();
      },
      [Symbol.dispose]: () => this.#release(queue, reservation),
    };
    return reservation;
  }

  #fits(queue: Queue, bytes: number): boolean {
    const { limit } = this;
    const { holders, use, leaf } = queue;
    if (leaf) {
      // A queue that runs nothing goes first, so that a stream of small leaves cannot starve a large one.
      const starved = [...this.#blocked].find((one) => one.leaf && one.holders === 0) ?? queue;
      if (starved !== queue) return false;
      if (this.#heldByLeaves > 0 && this.#heldByLeaves + bytes > limit) return false;
    }
    if (this.#meetsOversized(queue, bytes)) return false;
    if (holders === 0 || use.bytes + bytes <= limit * OWN_SHARE) return true;
    return this.#held + bytes <= limit * COMMON_SHARE;
  }

  #isOversized({ depth }: Queue, bytes: number): boolean {
    return depth !== undefined && bytes > this.limit * COMMON_SHARE;
  }

  /** Whether an oversized piece must wait for others. Peers take turns. A possible child runs as soon as the free memory has room for it. */
  #meetsOversized(queue: Queue, bytes: number): boolean {
    if (this.#oversized.size === 0 || !this.#isOversized(queue, bytes)) return false;
    let needed = bytes;
    for (const [other, { queue: its, sinceMs }] of this.#oversized) {
      const ageMs = performance.now() - sinceMs;
      if (its.use === queue.use && its.depth === queue.depth && ageMs < ALONE_MS) return true;
      if (ageMs < LOADING_MS) needed += other.bytes;
    }
    const isOverdue = queue.firstMs >= OVERTAKE_MS && needed === bytes;
    return isOverdue ? !this.couldHold(bytes) : needed > this.#gauges.free();
  }

  #collectFor(bytes: number): void {
    if (bytes > Math.max(MIN_BYTES, this.limit * LARGE_SHARE)) collectGarbageSoon();
  }

  #admit(queue: Queue, reservation: Reservation): void {
    this.#endWait(queue, reservation);
    reservation.state = "held";
    queue.holders++;
    queue.stalled = false;
    this.#count(queue, reservation.bytes);
    if (this.#isOversized(queue, reservation.bytes))
      this.#oversized.set(reservation, { queue, sinceMs: performance.now() });
    this.#collectFor(reservation.bytes);
  }

  #release(queue: Queue, reservation: Reservation): void {
    if (reservation.state === "released") return;
    this.#endWait(queue, reservation);
    if (reservation.state === "held") {
      this.#oversized.delete(reservation);
      queue.holders--;
      queue.stalled = false;
      this.#count(queue, -reservation.bytes);
    }
    reservation.state = "released";
    if (queue.holders + queue.waiting.size === 0) this.#queues.delete(queue.name);
    this.#advance();
  }

  #endWait(queue: Queue, reservation: Reservation): void {
    if (reservation.pending === undefined) return;
    if (firstOf(queue) === reservation) queue.firstMs = 0;
    queue.waiting.delete(reservation);
    reservation.endWait?.();
    reservation.pending = undefined;
    queue.use.waiting--;
    if (queue.waiting.size === 0) this.#blocked.delete(queue);
    if (this.#blocked.size > 0) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  #count({ use, leaf }: Queue, bytes: number): void {
    use.bytes += bytes;
    this.#held += bytes;
    if (leaf) this.#heldByLeaves += bytes;
    if (bytes > 0) this.#trimCaches();
  }

  /** Admits the waiting work that fits. The queues take turns. */
  #advance(): void {
    while (this.#blocked.size > 0) {
      const queue = [...this.#blocked].find((one) => this.#fits(one, firstOf(one).bytes));
      if (queue === undefined) return;
      this.#admit(queue, firstOf(queue));
      if (this.#blocked.delete(queue)) this.#blocked.add(queue);
    }
  }

  /**
   * The holders of a stalled queue may be waiting for a person, or for work behind them. Idle work uses less than its estimate, so more
   * work is admitted as far as the measured memory allows. The newest goes first, because a child arrives after its parent.
   * If the holders have not ended long after the overtaking has stopped, the first piece runs beside them.
   */
  #relieveStalls(): void {
    let spare = this.limit - this.#gauges.used();
    for (const queue of this.#blocked) {
      const firstMs = (queue.firstMs += STALL_MS);
      if ((firstMs + STALL_MS) % OVERTAKE_MS === 0) this.#collectFor(firstOf(queue).bytes);
      const first = firstOf(queue);
      const next = mayOvertake(firstMs) ? [...queue.waiting].toReversed() : [first];
      for (const reservation of queue.stalled && !queue.leaf ? next : []) {
        const { bytes } = reservation;
        const isDue =
          reservation === first && firstMs >= ALONE_MS && spare > 0 && this.couldHold(bytes);
        if ((bytes > spare && !isDue) || this.#meetsOversized(queue, bytes)) continue;
        spare -= bytes;
        this.#admit(queue, reservation);
      }
      queue.stalled = true;
    }
    this.#advance();
  }

  /** Evicts from the largest cache until the caches fit beside the work. */
  #trimCaches(): void {
    if (this.#cached === 0) return;
    const free = Math.max(this.limit * MIN_CACHE_SHARE, this.limit - this.#held);
    const most = Math.min(this.limit * CACHE_SHARE, free);
    while (this.#cached > most && this.#caches.size > 0)
      [...this.#caches].reduce((a, b) => (b.bytes > a.bytes ? b : a)).evict();
  }
}

/** The budget of this process, derived from its container's limit and from the limit of its heap. */
export const memoryBudget: MemoryBudget = /* @__PURE__ */ new MemoryBudget();
