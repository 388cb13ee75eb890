import {
  MeshError,
  escapeKey,
  ignoring,
  isMeshError,
  raceSignal,
  sleep,
  toMeshError,
  type StoredWork,
} from "@plexus/core";
import type { ActiveKeys } from "./active-keys.ts";
import { nowMs, nowUs } from "../../base/clock.ts";
import { executeOnce, type ExecutionContext } from "./command-execution.ts";
import { CommandFeed, type StoredCommand } from "./command-feed.ts";
import { decryptSent, executionOf, readSentCommand } from "../../data/partitions/command.ts";
import { NOT_BEGUN, type Outcome } from "../../data/partitions/record.ts";
import type { EntityServices } from "../../data/partitions/services.ts";
import { HistoryEvidence } from "../../transport/jetstream/history-evidence.ts";
import { isMoved } from "../../data/partitions/partition-log.ts";
import { readEnvelope } from "../../runtime/stored-envelope.ts";
import type { InFlight } from "../../data/partitions/in-flight.ts";
import { isEncrypted } from "../../base/personal-key.ts";
import { isRefusal } from "../../runtime/retry-until-decided.ts";
import { logBackgroundFailure } from "../../runtime/retry-until-decided.ts";
import { PostponedCommands, type OpenCommand, type Postponement } from "./postponed-commands.ts";
import { sendersId, workKey } from "./command-letters.ts";
import type { ActiveKey } from "./active-key.ts";
import { ifReadable } from "../../base/expected-errors.ts";
import { Postponed, type Admission } from "./command-item.ts";

/** The partition whose durable commands are executed. */
export interface LaneContext extends ExecutionContext {
  readonly keys: ActiveKeys;
}

/** A direct command that is waiting for an earlier durable command. */
interface Waiting {
  readonly key: string;
  readonly after: number;
  readonly execution: InFlight;
  readonly sinceMs: number;
  go(): void;
}

const REFUSED_PAUSE_MS = 500;
const STRICT_AFTER_DEATHS = 2;
const SETTLE_AFTER = 64;
/** A new owner looks for the records of this many older commands before their handlers start. */
const MAX_INHERITED = 128;
const LOST_AFTER_MS = 2_000;
const CLUSTER_LOST_AFTER_MS = 15_000; // long enough for a deposed stream leader to step down

/** Executes one partition's durable commands one at a time, in stored order. A postponed command holds up only its own key. */
export class DurableCommands {
  readonly #services: EntityServices;
  readonly #context: LaneContext;
  readonly #feed: CommandFeed;
  /** Resolves when execution is stopped. Rejects with any error that keeps execution from continuing. */
  readonly ended: Promise<void>;
  readonly #postponed = new PostponedCommands(() => this.#feed.wake());
  readonly #startedUs = nowUs();
  #inherited = 0;
  #lastRead: number;
  /** Each command up to this sequence has ended or is among the postponed ones. */
  #reached: number;
  /** The sequence of this owner's first command, if several owners have died since it was first executed. */
  #suspect: number | undefined;
  #waiting: Waiting[] = [];
  #execution: InFlight | undefined;
  /** The name of the command that waits for the end of a halt. */
  #halted: string | undefined;
  #begun = false;
  #unsettled = 0;
  #settling = false;
  #seeking = false;

  constructor(context: LaneContext) {
    this.#services = context.host.services;
    this.#context = context;
    const { entity, partition, journal } = context;
    this.#feed = new CommandFeed(this.#services, entity, partition, journal.cursor);
    this.#lastRead = this.#reached = journal.cursor;
    this.ended = this.#work();
  }

  /** Resolves when the key's durable commands up to sequence `after` have ended, or when `execution` is canceled. */
  async passed(key: string, after: number, execution: InFlight): Promise<void> {
    if (this.#hasPassed(key, after)) return;
    const sinceMs = nowMs();
    await new Promise<void>((go) => this.#waiting.push({ key, after, execution, sinceMs, go }));
  }

  /** The error with which the broker refuses to let this process read the commands. */
  get refusal(): MeshError | undefined {
    return this.#feed.refusal;
  }

  /** Whether the running command is a slow one, which continues here even if the partition moves. */
  get isSlow(): boolean {
    return this.#execution !== undefined && this.#context.slow.has(this.#execution);
  }

  get waits() {
    const command = this.#halted;
    return command ? [{ reason: "halted" as const, count: 0, command }] : this.#postponed.waits;
  }

  /** Polls for commands whose notification was missed. */
  look(): void {
    this.#feed.look();
  }

  haltsChanged(): void {
    this.#postponed.wake("halt");
    this.#postponed.wake("loop");
  }

  /** Call periodically. Releases canceled waiters, and checks whether a long-awaited command still exists. */
  tick(): void {
    this.#release(({ execution }) => execution.canceled !== undefined);
    const oldest = this.#waiting.find(({ after }) => after > this.#reached);
    const lostAfterMs = this.#services.runtime.link.clustered
      ? CLUSTER_LOST_AFTER_MS
      : LOST_AFTER_MS;
    if (oldest && !this.#seeking && nowMs() - oldest.sinceMs > lostAfterMs) {
      void this.#seek(oldest.after);
    }
  }

  /**
   * Stops waiting for a command that is no longer stored, because it was deleted or the broker lost its disk. In a cluster, trusts only a
   * leader with a majority, because a leader that has hung answers with stale data.
   */
  async #seek(after: number): Promise<void> {
    const { js, store, runtime } = this.#services;
    const { entity, partition } = this.#context;
    this.#seeking = true;
    try {
      const subject = runtime.subjects.command(entity, partition);
      if (runtime.link.clustered) await new HistoryEvidence(js, store.commands).assertMajority();
      const found = await js.next(store.commands, subject, after);
      if (found?.sequence !== after) this.#release((one) => one.after === after);
      else await sleep(LOST_AFTER_MS);
    } catch {
      await sleep(LOST_AFTER_MS); // the broker is away, or not ready
    } finally {
      this.#seeking = false;
    }
  }

  /**
   * Records the progress in the journal, and then purges the executed commands. After a failure they stay until the next purge.
   * @param recorded the progress, if the caller has recorded it
   */
  settle(recorded?: number): void {
    if (this.#unsettled === 0 || this.#settling || !this.#services.runtime.link.connected) return;
    this.#unsettled = 0;
    this.#settling = true;
    this.#purge(recorded)
      .catch((error: unknown) => {
        this.#unsettled++;
        logBackgroundFailure(
          this.#context.log,
          { err: error },
          "executed commands are purged later",
        );
      })
      .finally(() => {
        this.#settling = false;
      });
  }

  /** Starts no further commands. Releases the waiting direct commands, which then find that the partition has moved. */
  stop(): void {
    this.#feed.close();
    this.#postponed.wake();
    this.#release(() => true);
  }

  async #work(): Promise<void> {
    const { stopping, journal } = this.#context;
    const postponed = this.#postponed;
    while (!stopping.aborted) {
      const command = postponed.takeDue() ?? (await this.#next());
      if (stopping.aborted) return;
      const postponement = command && (await this.#execute(command));
      if (postponement) this.#postpone(command, postponement);
      else if (command) postponed.remove(command);
      this.#reached = this.#lastRead;
      const done = postponed.oldest?.previous ?? this.#reached;
      const hasMoved = done > journal.cursor;
      if (hasMoved) journal.pass(done);
      this.#release(({ key, after }) => this.#hasPassed(key, after));
      if (hasMoved && ++this.#unsettled >= SETTLE_AFTER) this.settle();
    }
  }

  /** Reads the next command. Resolves with undefined if it cannot run now, or if a postponed command becomes due first. */
  async #next(): Promise<OpenCommand | undefined> {
    const postponed = this.#postponed;
    if (postponed.oldest && !this.#mayOvertake) return this.#feed.woken().then(() => undefined);
    const stored = await this.#feed.next(() => postponed.hasDue);
    const command = stored && this.#read(stored);
    if (!command || !postponed.firstOf(command.key)) return command;
    postponed.add(command);
    return undefined;
  }

  /**
   * Whether other keys go on while a command is postponed. Deaths are counted only for an owner's first command, so after several deaths
   * the commands run in strict order until the deadly one comes first.
   */
  get #mayOvertake(): boolean {
    return !this.#postponed.isFull && this.#postponed.oldest?.sequence !== this.#suspect;
  }

  #postpone(command: OpenCommand, postponement: Postponement): void {
    const { stopping } = this.#context;
    if (stopping.aborted) postponement.endWait?.();
    stopping.throwIfAborted();
    this.#postponed.postpone(command, postponement);
  }

  #hasPassed(key: string, after: number): boolean {
    return after <= this.#reached && after < (this.#postponed.firstOf(key)?.sequence ?? Infinity);
  }

  /** Whether a command has been recorded before. Behind a postponed command, a new owner reads more of those than a key remembers. */
  async #hasEnded(active: ActiveKey, { command: { id }, sequence }: OpenCommand): Promise<boolean> {
    if (active.remembers(id)) return true;
    // An owner may have died after storing a dead letter, and the next owner may have completed that command.
    const first = sendersId(id);
    if (active.remembers(first) && "output" in (await active.recorded(first)).outcome) return true;
    const last = active.lastDurable;
    if (!last || last.sequence < sequence) return false;
    // A stream that has lost writes uses sequences again, so check that the key's last command is still in its place.
    const { js, store, runtime } = this.#services;
    const { entity, partition, journal } = this.#context;
    const subject = runtime.subjects.command(entity, partition);
    const found = await journal.retryUntilDecided(() =>
      js.next(store.commands, subject, last.sequence),
    );
    if (found?.sequence !== last.sequence) return false;
    return ifReadable(() => readSentCommand(readEnvelope(found.data)).id) === last.id;
  }

  /** Resolves with undefined when the command has ended. */
  async #execute(arrived: OpenCommand): Promise<Postponement | undefined> {
    const { host, partition, keys, journal, letters } = this.#context;
    const startedMs = nowMs();
    const { key, name, command, envelope, sequence } = arrived;
    let outcome: Outcome;
    try {
      const { known, lost } = await keys.inTurn(key, async (active) => ({
        known: await this.#hasEnded(active, arrived),
        lost: active.lostHostOf(command.id),
      }));
      if (known) return undefined;
      const clear = isEncrypted(command.input)
        ? {
            ...arrived,
            command: decryptSent(await journal.personalKey("getOrThrow", escapeKey(key)), command),
          }
        : arrived;
      outcome = await this.#executeUnhalted(clear, await this.#meet(sequence, lost));
    } catch (error) {
      if (error instanceof Postponed) return error.postponement;
      if (isMoved(error) || this.#context.stopping.aborted) throw error;
      if (isMeshError(error, "FORGOTTEN")) return undefined;
      if (isRefusal(error)) {
        await sleep(REFUSED_PAUSE_MS); // the command stays stored, and the partition is reopened
        throw error;
      }
      // Record any other error, such as a key that cannot be loaded, as the outcome. Otherwise this command would block all others.
      const { code, message } = toMeshError(error);
      const { forgettable } = host.contract;
      if (forgettable)
        this.#context.log.error({ err: error, sequence }, "a command could not begin");
      outcome = { error: new MeshError(code, forgettable ? NOT_BEGUN : message).toJSON() };
      const record = { id: command.id, key, command: name, durable: sequence, events: [], outcome };
      await letters
        .store(arrived, toMeshError(error), 1)
        .catch(ignoring("FORGOTTEN", "KEY_MISSING", "BAD_MESSAGE"));
      await journal.append(escapeKey(key), record, envelope.trace);
    }
    host.executed({ key, partition }, envelope, outcome, startedMs);
    return undefined;
  }

  /** Waits until the command is not halted, and executes it. Starts over if a halt interrupts the command. */
  async #executeUnhalted(arrived: OpenCommand, tries: number): Promise<Outcome> {
    const { entity, stopping, journal } = this.#context;
    const { halts, quarantine } = this.#services.runtime;
    for (;;) {
      this.#halted = arrived.name;
      await halts.passed(entity, arrived.name, stopping);
      this.#halted = undefined;
      stopping.throwIfAborted();
      const count: StoredWork = {
        deaths: tries,
        describe: () => `command ${arrived.command.id} of ${entity}.${arrived.name}`,
        countDeath: (counts) =>
          counts ? journal.meet(arrived.sequence, false) : journal.settle({ guest: false }),
      };
      // A suspect waits before it takes its key's turn, so that direct commands go on.
      const permit = quarantine.admit(count);
      try {
        if (permit.pending) await raceSignal(permit.pending, stopping);
        return await this.#executeOnce(arrived, { ...count, permit });
      } catch (error) {
        if (!isMeshError(error, "HALTED")) throw error;
      } finally {
        permit.end();
      }
    }
  }

  #executeOnce(arrived: OpenCommand, admission: Admission): Promise<Outcome> {
    const { keys, underway } = this.#context;
    const { key, command } = arrived;
    return underway.durable(key, executionOf(command), (execution) => {
      execution.command = arrived.name;
      this.#execution = execution;
      return keys.inTurn(key, async (active) => {
        if (this.#context.lapsed) await this.#context.confirmed();
        this.#context.stopping.throwIfAborted();
        return executeOnce(this.#context, active, arrived, execution, admission);
      });
    });
  }

  /**
   * Counts the owners that have tried this command. Only an owner's first command is counted: one that crashed the last owner comes first.
   */
  async #meet(sequence: number, lost: boolean): Promise<number> {
    if (this.#begun) return 0;
    this.#begun = true;
    const deaths = await this.#context.journal.meet(sequence, lost);
    if (deaths >= STRICT_AFTER_DEATHS) this.#suspect = sequence;
    return deaths;
  }

  #read({ data, sequence }: StoredCommand): OpenCommand | undefined {
    const previous = this.#lastRead;
    this.#lastRead = sequence;
    try {
      const envelope = readEnvelope(data);
      const { name, recipient: key = "" } = envelope;
      const command = readSentCommand(envelope);
      const { entity, partition, host } = this.#context;
      const isOlder = envelope.sentAt < this.#startedUs;
      const isRetry = sendersId(command.id) !== command.id;
      const isInherited = (isOlder && this.#inherited++ < MAX_INHERITED) || isRetry;
      const records = this.#services.runtime.workRecords({
        kind: "command",
        owner: entity,
        source: `agent:${entity}`,
        key: workKey(envelope),
        name,
        partition,
        sequence,
        isStored: true,
        isInherited,
        hasEnded: () => host.closed.aborted,
      });
      return {
        command,
        envelope,
        key,
        name,
        sequence,
        previous,
        data,
        records,
        isOlder,
        isInherited,
      };
    } catch (error) {
      this.#services.runtime.metrics.badMessages.with({ code: "BAD_MESSAGE" }).value++;
      this.#context.log.warn({ err: error, sequence }, "unreadable durable command passed over");
      return undefined;
    }
  }

  #release(which: (waiting: Waiting) => boolean): void {
    if (this.#waiting.length === 0) return;
    const waiting = this.#waiting;
    this.#waiting = waiting.filter((one) => !which(one));
    if (this.#waiting.length === waiting.length) return;
    for (const one of waiting) if (which(one)) one.go();
  }

  async #purge(recorded: number | undefined): Promise<void> {
    const { js, store, runtime } = this.#services;
    const { entity, partition, journal } = this.#context;
    const upTo = recorded ?? (await journal.settle());
    if (upTo > 0) await js.purge(store.commands, runtime.subjects.command(entity, partition), upTo);
  }
}
