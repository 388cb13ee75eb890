import { setImmediate as turn } from "node:timers/promises";
import {
  ASSISTANT_PREFIX,
  BoundedMap,
  KINDS,
  brokerSubject,
  currentWork,
  outgoingTrace,
  settledWithin,
  withRight,
  validate,
  plainHops,
  type Work,
  MeshError,
  encodeChecked,
  fillDefaults,
  topicSubject,
  type Duration,
  type EnvelopeFields,
  type Topic,
} from "@plexus/core";
import { refusal, unheard } from "../../runtime/chains/chain-rules.ts";
import { nowUs } from "../../base/clock.ts";
import { type Cell } from "../../base/metrics/histogram.ts";
import { type Budget } from "../../runtime/message-chains.ts";
import { newId, type Runtime } from "../../runtime/runtime.ts";
import { outsideSchema } from "../../base/schema-issues.ts";
import { askForbidden } from "../../transport/connection/forbidden-subjects.ts";
import type { Logger } from "../../base/log.ts";
import { jsonMessage } from "./json-event.ts";
import { warnOfChangedParameter } from "./value-warnings.ts";

/** Options for publishing an event. `id` and `key` apply only to durable topics. */
export interface PublishOptions {
  /**
   * Idempotency key, for the whole topic: events with the same id and tenant are stored once within
   * a day or the topic's `dedupe`, and once in all executions of a task. Subscribers see it escaped
   * or hashed unless it is 1 to 255 printable ASCII characters without spaces.
   * Default: a new id for each event, so that retried writes are stored once.
   */
  readonly id?: string;
  /** The partition key, which overrides the contract's `key`. */
  readonly key?: string;
  /** How long to keep trying to store the event. Default 30 s. */
  readonly timeout?: Duration;
  /** Starts a new chain of messages, instead of continuing the running handler's chain. Default false. */
  readonly detached?: boolean;
  /** Limits on everything that this event causes. */
  readonly budget?: Budget;
  /** The tenant for which the event is published. Tenants take turns at a listener. Default: the tenant of the running handler. */
  readonly tenant?: string;
  /** @internal The outside sender of an event, and the id under which that knows it. */
  readonly external?: { readonly source: string; readonly id: string | undefined };
}

const CONFIRM_MS = 250;

const MAX_REFUSED = 10_000;

const MAX_PROVEN = 100; // the most subjects to confirm one by one; with more, the round trips would limit the rate
/** The promise that `publish` returns when it need not wait. It is a constant, so that a handler that returns it is seen as done. */
export const READY = Promise.resolve();

/** The publishing side of one topic. */
export class Publisher {
  readonly #runtime: Runtime;
  readonly #topic: Topic;
  readonly #published: Cell;
  /** True for the streams of assistants and graphs, whose readers expect a new execution. */
  readonly #isStream: boolean;
  readonly #subjects = new Map<string, string>();
  /** Subjects on which the broker has accepted an event. */
  readonly #proven = new Set<string>();
  /** Subjects on which the broker has refused an event. Each publish there is confirmed until one succeeds. */
  readonly #refused = new BoundedMap<string, MeshError>(MAX_REFUSED);
  /** Tests whether this user's permissions forbid publishing on a subject. Used once there are too many subjects to confirm one by one. */
  #isForbidden: ((subject: string) => boolean) | undefined;
  readonly #forbidden = new Set<string>();
  #asking: Promise<void> | undefined;
  #confirming: Promise<void> | undefined;

  constructor(runtime: Runtime, topic: Topic) {
    this.#runtime = runtime;
    this.#topic = topic;
    this.#published = runtime.metrics.published.with({ topic: topic.name });
    this.#isStream =
      topic.name.startsWith(ASSISTANT_PREFIX) || topic.name.startsWith("workflow-streams");
    const prefix = topic.subject ? 0 : runtime.subjects.event("").length;
    runtime.link.refusals.listen((subject, error) => {
      if (!this.#subjects.has(subject.slice(prefix))) return false;
      this.#noteRefused(subject, error);
      return true;
    });
  }

  publish(value: unknown, options?: PublishOptions): Promise<void> {
    try {
      const work = currentWork();
      if (options !== undefined) refuseOptions(this.#topic, options);
      const whole = fillDefaults(this.#topic.schema, value)?.value ?? value;
      const fields = eventFields(work, this.#runtime, this.#topic, whole, options);
      const subject = this.#subject(value);
      const checking = work.task?.checkStall();
      if (!checking && plainHops(fields.lineage) !== undefined)
        return this.#send(work, subject, fields);
      const kept = { ...fields, payload: fields.payload.slice() };
      return unheard(this.#sendLater(work, subject, kept, checking));
    } catch (error) {
      return refusal(error);
    }
  }

  /** Calls {@link #send} once a stall is checked, and the budget of the causing request allows it. */
  async #sendLater(
    work: Work,
    subject: string,
    fields: EnvelopeFields,
    checking?: Promise<void>,
  ): Promise<void> {
    if (checking) await checking;
    await this.#runtime.chains.charge(work, fields.lineage);
    await this.#send(work, subject, fields);
  }

  #send(work: Work, subject: string, fields: EnvelopeFields): Promise<void> {
    const { pauseDetector } = this.#runtime.link;
    if (!this.#isStream) work.execution?.noteUnsafeSend();
    if (!pauseDetector.inDoubt()) return this.#sendNow(work, subject, fields);
    const kept = { ...fields, payload: fields.payload.slice() };
    const send = async (): Promise<void> => this.#sendNow(work, subject, kept);
    return unheard(new Promise((resolve) => void pauseDetector.whenSafe(() => resolve(send()))));
  }

  #sendNow(work: Work, subject: string, fields: EnvelopeFields): Promise<void> {
    const { link, outbox } = this.#runtime;
    if (!link.connected) {
      const text = `Topic ${this.#topic.name}: not published, there is no broker.`;
      throw link.refusal ?? new MeshError("NOT_CONNECTED", text);
    }
    const pressure = outbox.pressure();
    if (this.#topic.subject) outbox.sendAlone(jsonMessage(this.#topic, subject, fields));
    else outbox.add(subject, fields, undefined, !this.#topic.unnumbered);
    this.#published.value++;
    this.#runtime.figures.topics.published(this.#topic.name, work.request?.agent);
    const proven =
      this.#proven.size < MAX_PROVEN
        ? this.#proven.has(subject)
        : this.#forbidden.size === 0 || !this.#forbidden.has(subject);
    const trusted = proven && (this.#refused.size === 0 || !this.#refused.has(subject));
    return trusted ? (pressure ?? READY) : this.#confirm(subject);
  }

  /** Checks for a refusal with one round trip, shared by all events of the same turn. A slow broker is not waited for. */
  async #confirm(subject: string): Promise<void> {
    this.#refused.delete(subject);
    await (this.#confirming ??= this.#flush());
    const refused = this.#refused.get(subject);
    if (refused)
      throw withRight(refused, { right: "publishes", kind: "topic", name: this.#topic.name });
    this.#forbidden.delete(subject);
    if (this.#proven.size === MAX_PROVEN - 1) await (this.#asking ??= this.#askPermissions());
    if (this.#proven.size < MAX_PROVEN) this.#proven.add(subject); // a late refusal is reported to the next publish
  }

  async #askPermissions(): Promise<void> {
    const known = askForbidden(this.#runtime.link).then((is) => (this.#isForbidden = is));
    await settledWithin(known, CONFIRM_MS);
  }

  async #flush(): Promise<void> {
    await turn();
    this.#confirming = undefined;
    const { link, outbox } = this.#runtime;
    outbox.flushTurn();
    await settledWithin(link.settle(), CONFIRM_MS);
    await turn(); // a refusal is reported one turn after it arrives
  }

  /** Counts a refused event and logs the first one, because the publisher may no longer be waiting for the result. */
  #noteRefused(subject: string, error: MeshError): void {
    const { log, metrics } = this.#runtime;
    const topic = this.#topic.name;
    const cell = metrics.lost.with({ topic, reason: "unauthorized" });
    if (cell.value === 0) log.warn({ err: error, topic }, "events are refused by the broker");
    cell.value++;
    this.#refused.set(subject, error);
  }

  #subject(value: unknown): string {
    const part = topicSubject(this.#topic, value);
    let subject = this.#subjects.get(part);
    if (subject === undefined) {
      if (this.#subjects.size > 10_000) {
        this.#subjects.clear();
        this.#forbidden.clear();
      }
      subject = brokerSubject(this.#runtime.subjects.mesh, this.#topic, part);
      this.#subjects.set(part, subject);
      if (this.#isForbidden?.(subject)) this.#forbidden.add(subject);
    }
    return subject;
  }
}

/** Throws `INVALID_INPUT` if the value does not match the topic's schema. */
function checkEvent(topic: Topic, value: unknown, log: Logger): void {
  const parsed = validate(topic.schema, value);
  if (!parsed.success) throw outsideSchema(`Topic ${topic.name}`, parsed.error);
  warnOfChangedParameter(log, topic, value, parsed.data);
}

/** Validates and encodes an event. The result is valid until another payload is encoded. */
export function eventPayload(topic: Topic, value: unknown, log: Logger): Uint8Array {
  return encodeChecked(value, (one) => checkEvent(topic, one, log));
}

/** The envelope of an event that is published now. Throws `INVALID_INPUT`. Its payload is valid until another one is encoded. */
export function eventFields(
  work: Work,
  runtime: Runtime,
  topic: Topic,
  value: unknown,
  options?: PublishOptions,
): EnvelopeFields {
  if (options?.tenant !== undefined) checkTenant(topic, options.tenant);
  const id = newId();
  return {
    kind: KINDS.event,
    id,
    sender: runtime.client,
    name: topic.name,
    sentAt: nowUs(),
    parents: work.request && [work.request.id],
    lineage: runtime.chains.inherit(work, topic.name, undefined, 0, options),
    payload: eventPayload(topic, value, runtime.log),
    trace: runtime.spans?.sent(work, "event", id, topic.name) ?? outgoingTrace(work),
  };
}

function checkTenant({ name, subject }: Topic, tenant: unknown): void {
  const isText = typeof tenant === "string" && tenant !== "";
  if (isText && subject === undefined) return;
  const why = isText
    ? "plain JSON messages cannot carry a tenant"
    : "a tenant is a non-empty string";
  throw new MeshError("INVALID_INPUT", `Topic ${name}: ${why}.`);
}

function refuseOptions({ name }: Topic, { id, key }: PublishOptions): void {
  if (id === undefined && key === undefined) return;
  throw new MeshError(
    "INVALID_CONTRACT",
    `Topic ${name} is not declared durable: no process remembers an id, and there are no partitions.`,
  );
}
