import { decodePayload, kindName, type Envelope, type MeshError } from "@plexus/core";
import { visitFrame } from "./visit-frame.ts";
import { ifReadable } from "../base/expected-errors.ts";
import { nowMs } from "../base/clock.ts";
import type { LinkSubscription } from "../transport/connection/link.ts";
import type { Runtime } from "./runtime.ts";
import { tappedWrite } from "./tapped-write.ts";

/** A message as `mesh.tap()` observes it. */
export interface TappedMessage {
  readonly subject: string;
  readonly kind: string;
  readonly id: string;
  readonly sender: string;
  readonly recipient: string | undefined;
  /** Capability, topic, control verb, state or journal. */
  readonly name: string;
  /** When the message was sent, in microseconds since the epoch by the sender's clock. */
  readonly sentAt: number;
  readonly trace: string | undefined;
  readonly seq: number;
  /** Size of the payload in bytes. */
  readonly bytes: number;
  /** The decoded payload. Undefined if there is none or it cannot be decoded. */
  readonly value: unknown;
  /** For a command to an entity or graph, its id and decoded input. A command without input asks for an earlier outcome. */
  readonly command?: { readonly id: string; readonly input?: unknown };
}

const ASK_EVERY_MS = 1_000;
const SHOW_FOR_MS = 3_500; // how long a process keeps copying messages after the last request from a tap
/** Patterns for the subjects of stored work (tasks and durable commands), and of all commands. */
const STORED_WORK = /^[^.]+\.(?:task|cmd)\./;
const COMMAND = /^[^.]+\.(?:cmd\.[^.]+|rpc\.[^.]+\.[^.]+\.p)\.\d+$/;
/** The subject token with which a new process announces itself to open taps, because it may exit before a tap's next periodic request. */
const NEWCOMER = "new";
const NOTHING = new Uint8Array(0);

/**
 * Observes every message of the mesh, answers included, without taking part. Only events are subscribed to directly. A subscription to call
 * subjects would hide "no responders", so that calls to a dead instance would wait for their timeout. Instead, each process publishes
 * copies of the messages that it sends while a tap is active.
 * @param onRefused is called when the broker lets this user see neither events nor copies
 * @returns a function that stops the tap
 */
export function tap(
  runtime: Runtime,
  listener: (message: TappedMessage) => void,
  onRefused?: (error: MeshError) => void,
): () => void {
  const { link, log, subjects } = runtime;
  const show = (envelope: Envelope, subject: string): void => {
    try {
      listener(describe(envelope, subject));
    } catch (error) {
      log.error({ err: error }, "a listener of mesh.tap() failed");
    }
  };
  const receive = (data: Uint8Array, subject: string): void => {
    if (data.length === 0) return; // an empty message is a permission probe
    visitFrame(runtime, data, (envelope) => show(envelope, subject), subject);
  };
  const prefix = subjects.copy("").length;
  const receiveCopy = (data: Uint8Array, subject: string): void =>
    subject === subjects.copy(NEWCOMER) ? ask() : receive(data, subject.slice(prefix));
  const refused = new Set<string>();
  const subscribe = (to: string, onMessage: typeof receive): LinkSubscription =>
    link.subscribe(to, onMessage, {
      onRefused: (error) => {
        if (refused.add(to).size === taps.length) onRefused?.(error);
      },
    });
  const taps = [
    subscribe(subjects.event(">"), receive),
    subscribe(subjects.copy(">"), receiveCopy),
  ];
  const ask = (): void => void link.publish(subjects.onlookers, NOTHING);
  ask();
  const timer = setInterval(ask, ASK_EVERY_MS);
  timer.unref();
  return () => {
    clearInterval(timer);
    for (const subscription of taps) subscription.unsubscribe();
  };
}

/** Publishes copies of this process's outgoing messages while any process has a tap open. */
export class TapListeners {
  readonly #runtime: Runtime;
  readonly #events: string;
  #untilMs = -Infinity;

  constructor(runtime: Runtime) {
    const { link, subjects } = runtime;
    this.#runtime = runtime;
    this.#events = subjects.event("");
    const showWork = (subject: string, bytes: Uint8Array): (() => void) | undefined => {
      if (STORED_WORK.test(subject)) this.show(subject, bytes);
      // Copy a write only once it is stored, because it may lose a conflict.
      const write = tappedWrite(subject, bytes);
      return write && write.length <= link.maxPayload ? () => this.show(subject, write) : undefined;
    };
    const asked = link.subscribe(subjects.onlookers, () => {
      link.onStoring = showWork;
      this.#untilMs = nowMs() + SHOW_FOR_MS;
    });
    void this.#introduce(asked);
  }

  /** Announces this process to open taps, unless the broker denies this user the tap subjects. */
  async #introduce(asked: LinkSubscription): Promise<void> {
    const { link, subjects } = this.#runtime;
    if (!(await link.settle()) || asked.refusal) return;
    const subject = subjects.copy(NEWCOMER);
    link.refusals.listen((refused) => refused === subject); // swallow a refusal, because being tapped is optional
    link.publish(subject, NOTHING);
  }

  show(subject: string, bytes: Uint8Array): void {
    if (this.#untilMs === -Infinity || subject.startsWith(this.#events)) return;
    const { link, subjects } = this.#runtime;
    if (nowMs() < this.#untilMs) link.publish(subjects.copy(subject), bytes);
    else {
      this.#untilMs = -Infinity;
      link.onStoring = undefined;
    }
  }
}

function describe(envelope: Envelope, subject: string): TappedMessage {
  const { id, sender, recipient, name, sentAt, trace, seq, payload } = envelope;
  const value = decoded(payload);
  const kind = kindName(envelope.kind) ?? String(envelope.kind);
  return {
    subject,
    kind,
    id,
    sender,
    recipient,
    name,
    sentAt,
    trace,
    seq,
    bytes: payload.length,
    value,
    ...(COMMAND.test(subject) && commandIn(value)),
  };
}

function commandIn(value: unknown): Pick<TappedMessage, "command"> {
  const [id, , input] = Array.isArray(value) ? (value as unknown[]) : [];
  if (typeof id !== "string") return {};
  return { command: input instanceof Uint8Array ? { id, input: decoded(input) } : { id } };
}

function decoded(payload: Uint8Array): unknown {
  return ifReadable(() => decodePayload(payload));
}
