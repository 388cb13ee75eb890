import {
  BoundedMap,
  KINDS,
  canceledError,
  decodePayload,
  encodePayload,
  isAssistantContract,
  isMeshError,
  readAnnouncement,
  type DelayedCommand,
  type DelayedCommands,
  type Envelope,
  type ThreadKeeper,
  type MeshError,
} from "@plexus/core";
import { singleFlight } from "../../base/single-flight.ts";
import type { HostedPartition } from "../../data/partitions/hosted-partition.ts";
import {
  lastComplete,
  readParts,
  readVersions,
  writeParts,
} from "../../data/partitions/parted-record.ts";
import type { PartitionLog } from "../../data/partitions/partition-log.ts";
import { nextMessage } from "../../transport/jetstream/subject-source.ts";
import { DELAYED, partsOf } from "./record.ts";

const MAX_DELAYED = 10_000;
/** How long a command is remembered after its sender has fallen silent. A sender that waits resends it twice a second. */
const KEEP_MS = { waiting: 600_000, refused: 24 * 3_600_000 };
/** The ticks of 100 ms between two writes of changes that can wait, and between two clean-ups. */
const [WRITE_TICKS, SWEEP_TICKS] = [5, 100];
/** A client that sends no tickets goes on within this time, or gives up. */
const RESEND_MS = 60_000;

interface Entry extends DelayedCommand {
  seenAt: number;
}
type Change = readonly [key: string, entry: Entry | null];
type Call = Parameters<DelayedCommands["assertWanted"]>[0];

const keyOf = ({ thread, ticket }: Call): string => `${thread}\0${ticket}`;

/** Identifies the call that a request belongs to. Without a ticket, the request's id serves, which lasts until the request times out. */
export function callOf({ recipient = "", seq, id }: Envelope): Required<Call> {
  return { thread: recipient, ticket: seq ? String(seq) : id };
}

/**
 * A stop, a deletion or a cancel does not wait, and so overtakes the commands that do. The owner stores their list in its journal, so that
 * the next owner knows them before their senders have resent them.
 */
export class StoredDelayedCommands implements DelayedCommands {
  readonly #partition: HostedPartition;
  readonly #log: PartitionLog;
  readonly #keeper: ThreadKeeper;
  readonly #all = new BoundedMap<string, Entry>(MAX_DELAYED);
  /** The keys of the entries, by thread and by each id of their `continuedBy`. */
  readonly #continued = new BoundedMap<string, string>(2 * MAX_DELAYED);
  readonly #writeNow = singleFlight(() => this.#write());
  readonly #changed = new Set<string>();
  #changes = 0;
  #storedChanges = 0;
  /** The sequence at which the stored list ends. */
  #written = 0;
  /** The sequence up to which the last whole list has replaced all writes. It is the `meta` of each write. */
  #outdated = 0;
  /** The number of changes written after the last whole list. */
  #deltas = Infinity;
  /** Whether the journal may hold ids that the list no longer has. */
  #hasStaleIds = false;
  #hasWarnedOfPurge = false;
  #dropped = 0;
  #ticks = 0;

  constructor(partition: HostedPartition, keeper: ThreadKeeper) {
    this.#partition = partition;
    this.#log = partition.journal;
    this.#keeper = keeper;
  }

  /** Reads the stored list. Call once earlier owners are fenced out of the log. */
  async load(): Promise<void> {
    const source = this.#log.source(DELAYED);
    const last = await this.#log.last(DELAYED);
    this.#written = lastComplete(last);
    const outdated = (await readParts<number>(source, last))?.meta ?? this.#written;
    for await (const bytes of readVersions(source, outdated, this.#written))
      for (const [key, one] of decodePayload(bytes) as Change[])
        this.#set(key, one && !one.refusal ? { ...one, seenAt: Date.now() } : one);
    if (last) this.#hasStaleIds = (await nextMessage(source, 1))?.sequence !== last.sequence;
  }

  /** Like {@link callOf}, but finds the call that a new request without a ticket continues. */
  identify(request: Envelope, command: string): Required<Call> {
    const call = callOf(request);
    if (request.seq || this.#continued.size === 0) return call;
    for (const id of [command, request.id]) {
      const one = this.#all.get(this.#continued.get(`${call.thread}\0${id}`) ?? "");
      if (!one?.continuedBy?.includes(id) || Date.now() - one.seenAt > RESEND_MS) continue;
      one.seenAt = Date.now();
      return { ...call, ticket: one.ticket };
    }
    return call;
  }

  /** Notes that a request's sender still waits. A large request is delayed from the start. */
  heard(request: Envelope): void {
    const known = this.#all.size > 0 && this.#all.get(keyOf(callOf(request)));
    if (known) known.seenAt = Date.now();
    else if (request.kind === KINDS.large) this.add(request, commandOf(request));
  }

  /** @param lazily leaves the write to a later tick, because a saturated process delays every command, and most of them briefly */
  add(request: Envelope, id: string | undefined, input?: unknown, lazily = false): void {
    const call = id === undefined ? callOf(request) : this.identify(request, id);
    const names = this.#keeper.namesOf?.(request.name, id, input);
    const known = this.#all.get(keyOf(call));
    if (names === undefined || known?.refusal || (known && known.names.length >= names.length))
      return;
    const ticketless = !request.seq && id !== undefined && { continuedBy: [id, names[0] ?? id] };
    this.#change(keyOf(call), { ...known, ...call, ...ticketless, names, seenAt: Date.now() });
    if (!lazily) this.#storeBeside();
  }

  /** Forgets a command that has its answer. A refusal stays, because its sender may miss the answer. */
  end(call: Call, request: Envelope): void {
    if (this.#all.size === 0) return;
    for (const key of new Set([call, callOf(request)].map(keyOf))) {
      const one = this.#all.get(key);
      if (one && !one.refusal) this.#change(key, null);
      else if (one?.continuedBy) this.#change(key, { ...one, continuedBy: [request.id] }); // frees the command's id
    }
  }

  /** Forgets a command that its sender will not resend under this ticket. */
  abandon(ticket: string): void {
    for (const [key, one] of this.#all)
      if (one.ticket === ticket && !one.refusal && !one.continuedBy) this.#change(key, null);
  }

  of(thread: string): DelayedCommand[] {
    return [...this.#all.values()].filter((one) => one.thread === thread);
  }

  async refuse(commands: readonly DelayedCommand[], by: string, text: string): Promise<void> {
    if (commands.length === 0) return;
    for (const one of commands)
      this.#change(keyOf(one), { ...one, refusal: { by, text }, seenAt: Date.now() });
    await this.stored();
  }

  refusalOf(call: Call): MeshError | undefined {
    const refusal = this.#all.size > 0 ? this.#all.get(keyOf(call))?.refusal : undefined;
    return refusal && canceledError(refusal.text);
  }

  assertWanted(call: Call): void {
    const refusal = this.refusalOf(call);
    if (refusal) throw refusal;
  }

  /** Resolves when all changes so far are stored. */
  async stored(): Promise<void> {
    for (const changes = this.#changes; this.#storedChanges < changes;) await this.#writeNow();
  }

  /** Called every 100 ms while the partition is open. */
  tick(): void {
    if (++this.#ticks % SWEEP_TICKS === 0) this.#sweep();
    if (this.#ticks % WRITE_TICKS === 0 && this.#storedChanges < this.#changes) this.#storeBeside();
  }

  #storeBeside(): void {
    this.stored().catch(() => undefined); // a later tick tries again
  }

  #sweep(): void {
    for (const [key, { names, continuedBy, ...one }] of this.#all) {
      const silentMs = Date.now() - one.seenAt;
      if (silentMs > KEEP_MS[one.refusal ? "refused" : "waiting"]) this.#change(key, null);
      else if (one.refusal && silentMs > RESEND_MS && (continuedBy ?? names).length > 0)
        this.#change(key, { ...one, names: [] }); // from now on, only a ticket identifies the command
    }
    const { entity, log } = this.#partition;
    if (this.#dropped > 0)
      log.warn(
        { entity, dropped: this.#dropped },
        "too many commands are delayed, so a stop may miss the oldest",
      );
    this.#dropped = 0;
    if (this.#hasStaleIds) this.#compact().catch((error: unknown) => this.#compactionFailed(error));
  }

  #compactionFailed(err: unknown): void {
    if (!isMeshError(err, "UNAUTHORIZED")) this.#hasStaleIds = true; // the next sweep tries again
    else if (!this.#hasWarnedOfPurge) {
      this.#hasWarnedOfPurge = true;
      const { entity, log } = this.#partition;
      const text = "this host may not purge the journal, so the ids of delayed commands stay in it";
      log.warn({ entity, err }, text);
    }
  }

  /** Writes the whole list, and purges the earlier writes. The role of a graph's host may not purge, and leaves that to a prune. */
  async #compact(): Promise<void> {
    this.#hasStaleIds = false;
    this.#deltas = Infinity;
    this.#changes++;
    await this.stored();
    const [{ js, stream, subject }, upTo] = [this.#log.source(DELAYED), this.#outdated];
    if (upTo > 0 && isAssistantContract(this.#partition.host.contract))
      await js.purge(stream, subject, upTo);
  }

  #set(key: string, entry: Entry | null): void {
    if (!entry) return void this.#all.delete(key);
    this.#all.set(key, entry);
    for (const id of entry.continuedBy ?? []) this.#continued.set(`${entry.thread}\0${id}`, key);
  }

  #change(key: string, entry: Entry | null): void {
    if (this.#all.has(key)) this.#hasStaleIds = true;
    else if (this.#all.size === MAX_DELAYED) this.#dropped++;
    this.#set(key, entry);
    this.#changed.add(key);
    this.#changes++;
  }

  async #write(): Promise<void> {
    const changes = this.#changes;
    // Write the whole list only when the changes outnumber it, so that each change costs a constant number of bytes.
    const deltas = this.#deltas + this.#changed.size;
    const isWhole = deltas > this.#all.size;
    const keys = isWhole ? this.#all.keys() : this.#changed;
    const list = Array.from(keys, (key): Change => [key, this.#all.get(key) ?? null]);
    const outdated = isWhole ? this.#written : this.#outdated;
    this.#changed.clear();
    this.#deltas = isWhole ? 0 : deltas;
    const parts = partsOf(encodePayload(list), this.#log.maxPayload);
    try {
      this.#written = await writeParts(this.#log, DELAYED, this.#written, outdated, parts);
    } catch (error) {
      this.#deltas = Infinity; // the next write holds the whole list
      throw error;
    }
    this.#outdated = outdated;
    this.#storedChanges = changes;
  }
}

function commandOf(head: Envelope): string | undefined {
  try {
    return readAnnouncement(head).command;
  } catch {
    return undefined; // the sender gets this error when its request is pulled
  }
}
