import { isMeshError, ruleOf, waitAfter, type MeshError } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { ifReadable, ignoring, unlessConflict } from "../../base/expected-errors.ts";
import type { StuckKey } from "../../messaging/topics/subscription-control.ts";
import { isRefusal } from "../../runtime/retry-until-decided.ts";
import { assertCanPublish } from "../../transport/connection/permission-probe.ts";
import { noneWithoutStream } from "../../transport/jetstream/error.ts";
import { keyedId } from "../tasks/keyed-task.ts";
import { formatHistory, parseHistory, type FailedAttempt } from "../tasks/message.ts";
import { NOTE } from "../tasks/negative-ack.ts";
import type { TaskServices } from "../tasks/services.ts";
import { PINNED, taskId } from "../../transport/tasks/task-lane.ts";
import { CallCounts } from "../tasks/flow/call-counts.ts";
import type { CountReturn } from "../../runtime/message-chains.ts";

/** The record of an open event that the members of a subscription share. */
export interface EventNote {
  /** The sequence of the delivered message: the event, or the retry of its dead letter. */
  readonly sequence: number;
  /** The deliveries that members returned without a failure. They do not count against `maxDeliveries`. */
  readonly returned: number;
  readonly history: readonly FailedAttempt[];
}

/** The names under which records are stored, the owner's name in the log, and its input's scope. */
export type RecordOwner = Readonly<
  Record<"agent" | "capability" | "title", string> & { source: string | undefined }
>;

const NOTHING = new Uint8Array(0);
const EVENT_NOTE = `${NOTE}event-`;
const UNPIN_MS = 1_000; // one purge removes all pins that a partition has finished with in this time
const ASK_AGAIN_MS = 60_000; // how long a refusal of the streams is remembered

/**
 * The records of one named subscription, entity or follower. They are kept in the task streams,
 * under a task id for each event or command. Open work that has records also has a pin: an empty
 * message in the task queue that no consumer delivers. Sweeps take it for a queued task.
 */
export class OwnerRecords {
  readonly agent: string;
  readonly capability: string;
  readonly services: TaskServices;
  readonly #sweep: () => void;
  readonly #title: string;
  readonly #source: string | undefined;
  /** For each partition, the sequence up to which its pins are no longer needed. */
  readonly #finished = new Map<number, number>();
  #unpinning: NodeJS.Timeout | undefined;
  /** The broker's limit that has kept this process from creating the streams, if one has. */
  limit: MeshError | undefined;
  #opened: Promise<boolean> | undefined;
  #refusedUntilMs = -Infinity;
  #hasWarned = false;
  #counts: CallCounts | undefined;

  /** @param sweep makes this process delete the records that are no longer needed, from then on */
  constructor(services: TaskServices, owner: RecordOwner, sweep: () => void) {
    this.agent = owner.agent;
    this.capability = owner.capability;
    this.#sweep = sweep;
    this.services = services;
    this.#title = owner.title;
    this.#source = owner.source;
  }

  /** The task id of an event. The time is needed because a broker that has lost the end of its stream reuses sequences. */
  idOf(epoch: string, { sequence, storedAt }: { sequence: number; storedAt: number }): string {
    return keyedId(this.agent, this.capability, `${epoch} ${sequence} ${storedAt}`);
  }

  /** True if the broker has refused this process the records when it last asked. */
  get refused(): boolean {
    return this.#refusedUntilMs > -Infinity;
  }

  /** Creates the streams on first use. Resolves false, after a warning, if the broker does not let this process keep records. */
  async open(): Promise<boolean> {
    if (nowMs() < this.#refusedUntilMs) return false;
    return (this.#opened ??= this.#open());
  }

  async #open(): Promise<boolean> {
    const { store, runtime } = this.services;
    const { link, subjects, log } = runtime;
    const { agent, capability } = this;
    const written = [
      this.#pinSubject(0, "none"),
      subjects.effect("none", "none"),
      subjects.dead(agent, capability, "none"),
    ];
    try {
      await assertCanPublish(link, written);
      await this.services.retryUntilDecided(() => store.open());
      this.#refusedUntilMs = -Infinity;
      this.#sweep();
      return true;
    } catch (err) {
      this.#opened = undefined;
      if (!isRefusal(err) && !isMeshError(err, "INVALID_CONTRACT")) throw err;
      this.#refusedUntilMs = nowMs() + ASK_AGAIN_MS;
      this.limit = err.code === "LIMIT_EXCEEDED" ? err : undefined;
      const remedy =
        err.code === "UNAUTHORIZED"
          ? "An admin allows it with plexus auth push, in a mesh with isolated streams."
          : err.message;
      const text = `${this.#title} cannot record effects or dead letters: work that is delivered again repeats its effects, and work that fails for good ${this.limit ? "waits" : "is only logged"}. ${remedy}`;
      log.warn({ err, agent }, text);
      return false;
    }
  }

  /** False, after one warning, if the work is confidential and the records would not be. */
  keepsSecrets(): boolean {
    const { store, runtime } = this.services;
    const { trust, log } = runtime;
    const isSecret = (scope: string) =>
      trust && ruleOf(trust.directory, scope).protection === "confidential";
    const own = store.isolated ? `agent:${this.agent}` : "mesh"; // the scope of shared streams
    if (!this.#source || !isSecret(this.#source) || isSecret(own)) return true;
    const text = `${this.#title} keeps its effects only in memory, because their stream is not confidential. Name it in a role, in a mesh with isolated streams.`;
    if (!this.#hasWarned) log.warn({ agent: this.agent }, text);
    this.#hasWarned = true;
    return false;
  }

  /** Reads without creating the streams. Resolves with undefined if they do not exist, or if this process may not read them. */
  async look<T>(read: () => Promise<T>, unneeded: () => boolean): Promise<T | undefined> {
    if (!this.mayRead) return undefined;
    return this.services
      .retryUntilDecided(() => noneWithoutStream(read()), { unneeded })
      .catch(ignoring("UNAUTHORIZED"));
  }

  /** False if the key directory shows that the role lacks the right. The broker logs refusals. */
  get mayRead(): boolean {
    const { trust } = this.services.runtime;
    const scopes = trust?.directory.roles[trust.principal.role];
    return !scopes || Boolean(scopes["*"] ?? scopes[`agent:${this.agent}`]);
  }

  /** Retries a write until it is stored, also while the stream is full, because it records something that has already happened. */
  write<T>(write: () => Promise<T>, unneeded: () => boolean): Promise<T> {
    return this.services.retryUntilDecided(write, { unneeded, refused: () => undefined });
  }

  /** Counts a return of a loop at the broker, or in this process if it may keep no records. */
  readonly countReturn: CountReturn = async (key, calls) => {
    if (!(await this.open()))
      return this.services.runtime.chains.tally.returns(undefined)(key, calls);
    this.#counts ??= new CallCounts(this.services);
    return (await this.#counts.add({ key, calls, messages: 1 })) <= calls;
  };

  /** Keeps an event's records from being swept. Resolves with the sequence for {@link unpin}. */
  pin(partition: number, id: string): Promise<number> {
    return this.services.js.publish(this.#pinSubject(partition, id), NOTHING);
  }

  /** Soon removes a finished event's pin, and all earlier ones of its partition, which lost members may have left behind. */
  unpin(partition: number, sequence: number): void {
    this.#finished.set(partition, sequence);
    this.#unpinning ??= setTimeout(() => void this.flush(), UNPIN_MS).unref();
  }

  /** Removes the pin of one piece of work, and leaves the earlier ones of its partition. */
  async unpinOnly(partition: number, id: string, sequence: number): Promise<void> {
    const { js, store } = this.services;
    await js.purge(store.tasks, this.#pinSubject(partition, id), sequence);
  }

  /** Removes the pins of finished events now. Never rejects, because the partition's next purge removes what this one leaves. */
  async flush(): Promise<void> {
    const { js, store } = this.services;
    const finished = [...this.#finished];
    this.#finished.clear();
    clearTimeout(this.#unpinning);
    this.#unpinning = undefined;
    await Promise.allSettled(
      finished.map(([partition, upTo]) =>
        js.purge(store.tasks, this.#pinSubject(partition, "*"), upTo),
      ),
    );
  }

  /** Releases the records of a removed subscription's open events to the sweep. */
  async remove(): Promise<void> {
    const { js, store, runtime } = this.services;
    const pins = runtime.subjects.task(this.agent, this.capability, PINNED, "*", "*");
    await this.look(
      () => js.purge(store.tasks, pins),
      () => !runtime.link.connected,
    );
  }

  /** Reads an event's latest note, and whether the event has recorded effects. */
  async read(id: string): Promise<{ note: EventNote | undefined; hasEffects: boolean }> {
    const { js, store } = this.services;
    const { notes, hasEffects } = await this.#list(id);
    const last = notes.length > 0 && (await js.last(store.effects, this.#note(id, notes[0]!)));
    const parse = (data: Uint8Array) => JSON.parse(Buffer.from(data).toString()) as EventNote;
    return { note: last ? ifReadable(() => parse(last.data)) : undefined, hasEffects };
  }

  /** Replaces an event's note. A subject of the effects stream takes only one message, so each note has the next number. */
  async note(id: string, note: EventNote): Promise<void> {
    const { js, store } = this.services;
    const { notes } = await this.#list(id);
    const history = parseHistory(formatHistory(note.history)); // keeps only the latest failures
    const data = Buffer.from(JSON.stringify({ ...note, history }));
    await unlessConflict(js.publish(this.#note(id, (notes[0] ?? 0) + 1), data));
    for (const old of notes) await js.purge(store.effects, this.#note(id, old));
  }

  /** Tells any process why a partition's open event waits. Undefined if the event has not failed, or the process may not read that. */
  async whyWaiting(
    partition: number,
    sequence: number,
  ): Promise<Pick<StuckKey, "state" | "waitsFor" | "reason"> | undefined> {
    const { js, store, runtime } = this.services;
    const find = async () => {
      const pin = await js.last(store.tasks, this.#pinSubject(partition, "*"));
      return pin && (await this.read(taskId(pin))).note;
    };
    const note = await this.look(find, () => !runtime.link.connected);
    const last = note?.sequence === sequence ? note.history.at(-1) : undefined;
    if (last === undefined) return undefined;
    const { code, message, postponed } = last;
    return {
      state: postponed ? "postponed" : "retrying",
      waitsFor: waitAfter(last).reason,
      reason: { code, message },
    };
  }

  /** Lists the numbers of an event's notes, the latest first. */
  async #list(id: string): Promise<{ notes: number[]; hasEffects: boolean }> {
    const { js, store, runtime } = this.services;
    const all = await js.subjects(store.effects, runtime.subjects.effect(id, "*"));
    const prefix = this.#note(id, "");
    const notes = all
      .filter((subject) => subject.startsWith(prefix))
      .map((subject) => Number(subject.slice(prefix.length)));
    return { notes: notes.toSorted((a, b) => b - a), hasEffects: all.length > notes.length };
  }

  #note(id: string, number: number | ""): string {
    return this.services.runtime.subjects.effect(id, EVENT_NOTE + number);
  }

  #pinSubject(partition: number, id: string): string {
    const { subjects } = this.services.runtime;
    return subjects.task(this.agent, this.capability, PINNED, `p${partition}`, id);
  }
}
