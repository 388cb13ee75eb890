import { MeshError, escapeKey, isMeshError, sleep, toMeshError } from "@plexus/core";
import type { ActiveKeys } from "./active-keys.ts";
import { nowMs } from "../../base/clock.ts";
import { executeOnce, recordFailure, type ExecutionSite } from "./command-execution.ts";
import type { Arrived } from "../../data/partitions/command.ts";
import { CommandFeed, type StoredCommand } from "./command-feed.ts";
import { decryptSent, executionOf, readSentCommand } from "../../data/partitions/command.ts";
import { NOT_BEGUN, type Outcome } from "../../data/partitions/record.ts";
import type { EntityServices } from "../../data/partitions/services.ts";
import { HistoryEvidence } from "../../transport/jetstream/history-evidence.ts";
import { isMoved } from "../../data/partitions/partition-log.ts";
import { readEnvelope } from "../../runtime/stored-envelope.ts";
import type { Execution } from "../../data/partitions/in-flight.ts";
import { isEncrypted } from "../../base/personal-key.ts";
import { isRefusal } from "../../runtime/retry-until-decided.ts";
import { logSetback } from "../../runtime/retry-until-decided.ts";

/** The partition whose durable commands are executed. */
export interface LaneSite extends ExecutionSite {
  readonly keys: ActiveKeys;
}

/** A direct command that is to be executed behind a durable one. */
interface Waiting {
  readonly after: number;
  readonly execution: Execution;
  readonly sinceMs: number;
  go(): void;
}

const MAX_TRIES = 10; // owners that may vanish over one durable command
const REFUSED_PAUSE_MS = 500;
const SETTLE_AFTER = 64;
const LOST_AFTER_MS = 2_000;
const CLUSTER_LOST_AFTER_MS = 15_000; // a deposed leader has stepped down by then

/** The durable commands of one partition, executed one after the other in the order in which they are stored. */
export class DurableCommands {
  readonly #services: EntityServices;
  readonly #site: LaneSite;
  readonly #feed: CommandFeed;
  /** Ends when it is stopped; rejects with what keeps it from going on. */
  readonly ended: Promise<void>;
  #waiting: Waiting[] = [];
  #execution: Execution | undefined;
  #begun = false;
  #unsettled = 0;
  #settling = false;
  #seeking = false;

  constructor(site: LaneSite) {
    this.#services = site.home.services;
    this.#site = site;
    const { entity, partition, journal } = site;
    this.#feed = new CommandFeed(this.#services, entity, partition, journal.cursor);
    this.ended = this.#work();
  }

  /** Resolves when the durable command with this sequence has ended, or its caller has given up. */
  async passed(after: number, execution: Execution): Promise<void> {
    if (after <= this.#site.journal.cursor) return;
    const sinceMs = nowMs();
    await new Promise<void>((go) => this.#waiting.push({ after, execution, sinceMs, go }));
  }

  /** Why they cannot be read. */
  get refusal(): MeshError | undefined {
    return this.#feed.refusal;
  }

  /** Whether one is being executed that goes on when the partition moves. */
  get isSlow(): boolean {
    return this.#execution !== undefined && this.#site.slow.has(this.#execution);
  }

  /** Looks for commands that were not told of. */
  look(): void {
    this.#feed.look();
  }

  /** To be called again and again. */
  tick(): void {
    this.#release(({ execution }) => execution.canceled !== undefined);
    const [oldest] = this.#waiting;
    const lostAfterMs = this.#services.runtime.link.clustered
      ? CLUSTER_LOST_AFTER_MS
      : LOST_AFTER_MS;
    if (oldest && !this.#seeking && nowMs() - oldest.sinceMs > lostAfterMs) {
      void this.#seek(oldest.after);
    }
  }

  /**
   * A command that is not stored any more is not waited for: the broker has lost its disk, or it was deleted. In a cluster
   * only a leader with a majority is believed, as one that hung tells of the past.
   */
  async #seek(after: number): Promise<void> {
    const { js, store, runtime } = this.#services;
    const { entity, partition } = this.#site;
    this.#seeking = true;
    try {
      const subject = runtime.subjects.command(entity, partition);
      if (runtime.link.clustered) await new HistoryEvidence(js, store.commands).demandMajority();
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
   * Lets the journal say how far it is, and then the broker forget what has been executed. Costs nothing but space if it fails.
   */
  settle(): void {
    if (this.#unsettled === 0 || this.#settling || !this.#services.runtime.link.connected) return;
    this.#unsettled = 0;
    this.#settling = true;
    this.#purge()
      .catch((error: unknown) => {
        this.#unsettled++;
        logSetback(this.#site.log, { err: error }, "executed commands are purged later");
      })
      .finally(() => {
        this.#settling = false;
      });
  }

  /** Begins with no further command. Those who wait go on, and find that they are not welcome any more. */
  stop(): void {
    this.#feed.close();
    this.#release(() => true);
  }

  async #work(): Promise<void> {
    const { stopping, journal } = this.#site;
    for (;;) {
      const stored = await this.#feed.next();
      if (stored === undefined || stopping.aborted) return;
      await this.#execute(stored);
      this.#release(({ after }) => after <= journal.cursor);
      if (++this.#unsettled >= SETTLE_AFTER) this.settle();
    }
  }

  async #execute({ sequence, data }: StoredCommand): Promise<void> {
    const { home, partition, keys, journal } = this.#site;
    const startedMs = nowMs();
    const arrived = this.#read(data, sequence);
    if (arrived === undefined) {
      journal.pass(sequence);
      return;
    }
    const { key, name, command, envelope } = arrived;
    let outcome: Outcome;
    try {
      const { known, lost } = await keys.inTurn(key, async (active) => ({
        known: active.remembers(command.id),
        lost: active.lostHostOf(command.id),
      }));
      if (known) {
        journal.pass(sequence);
        return;
      }
      const clear = isEncrypted(command.input)
        ? {
            ...arrived,
            command: decryptSent(await journal.personalKey("demand", escapeKey(key)), command),
          }
        : arrived;
      outcome = await this.#executeUnhalted(clear, await this.#meet(sequence, lost));
    } catch (error) {
      if (isMoved(error) || this.#site.stopping.aborted) throw error;
      if (isMeshError(error, "FORGOTTEN")) return journal.pass(sequence);
      if (isRefusal(error)) {
        await sleep(REFUSED_PAUSE_MS); // it stays stored, and the partition opens again
        throw error;
      }
      // Its key cannot be loaded, for example. That is how it ends, or it would hold up all others for ever.
      const { code, message } = toMeshError(error);
      const { forgettable } = home.contract;
      if (forgettable) this.#site.log.error({ err: error, sequence }, "a command could not begin");
      outcome = { error: new MeshError(code, forgettable ? NOT_BEGUN : message).toJSON() };
      const record = { id: command.id, key, command: name, durable: sequence, events: [], outcome };
      await journal.append(escapeKey(key), record, envelope.trace);
    }
    if (journal.cursor < sequence) journal.pass(sequence); // a direct command of its id was first
    home.executed({ key, partition }, envelope, outcome, startedMs);
  }

  /** Begins when it is not halted, and anew if it is halted while it runs. */
  async #executeUnhalted(arrived: Arrived, tries: number): Promise<Outcome> {
    const { entity, stopping } = this.#site;
    const { halts } = this.#services.runtime;
    for (;;) {
      await halts.passed(entity, arrived.name, stopping);
      stopping.throwIfAborted();
      try {
        return await this.#executeOnce(arrived, tries);
      } catch (error) {
        if (!isMeshError(error, "HALTED")) throw error;
      }
    }
  }

  #executeOnce(arrived: Arrived, tries: number): Promise<Outcome> {
    const { keys, underway } = this.#site;
    const { key, command } = arrived;
    return underway.durable(key, executionOf(command), (execution) => {
      execution.command = arrived.name;
      this.#execution = execution;
      return keys.inTurn(key, async (active) => {
        if (this.#site.lapsed) await this.#site.confirmed();
        this.#site.stopping.throwIfAborted();
        if (tries < MAX_TRIES) return executeOnce(this.#site, active, arrived, execution);
        const text = `${tries} owners of its partition vanished while they executed it.`;
        return recordFailure(active, arrived, new MeshError("AGENT_LOST", text));
      });
    });
  }

  /** What kills its owner is met first by the next one, which so can count. */
  async #meet(sequence: number, lost: boolean): Promise<number> {
    if (this.#begun) return 0;
    this.#begun = true;
    return this.#site.journal.meet(sequence, lost);
  }

  #read(data: Uint8Array, sequence: number): Arrived | undefined {
    try {
      const envelope = readEnvelope(data);
      const { name, recipient: key = "" } = envelope;
      return { command: readSentCommand(envelope), envelope, key, name, sequence };
    } catch (error) {
      this.#services.runtime.metrics.badMessages.with({ code: "BAD_MESSAGE" }).value++;
      this.#site.log.warn({ err: error, sequence }, "unreadable durable command passed over");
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

  async #purge(): Promise<void> {
    const { js, store, runtime } = this.#services;
    const { entity, partition, journal } = this.#site;
    const upTo = await journal.settle();
    if (upTo > 0) await js.purge(store.commands, runtime.subjects.command(entity, partition), upTo);
  }
}
