import {
  FIRST_STORED,
  FrameWriter,
  KINDS,
  MeshError,
  Rejection,
  ReplayWindow,
  SEAL_BYTES,
  encodePayload,
  firstStoredAt,
  readFrame,
  refusedBytes,
  replyScope,
  scopedReply,
  subjectMatches,
  type Channel,
  type Sealer,
} from "@plexus/core";
import { nowUs } from "../../base/clock.ts";
import {
  headersOf,
  type Guard,
  type Kept,
  type OutgoingHeaders,
} from "../../transport/connection/guard.ts";
import type { OnMessage } from "../../transport/connection/link.ts";
import { direct } from "../../transport/jetstream/stored-message.ts";
import { RECHECK } from "../../durable/tasks/message.ts";
import { joinHeaders, splitHeaders } from "./headers.ts";
import type { TrustContext } from "./keyrings.ts";

/** The callbacks of a message guard. */
export interface GuardEvents {
  rejected(subject: string, rejection: Rejection): void;
  /** Called when this process is not allowed to send a message. */
  withheld(subject: string, rejection: Rejection): void;
  /** Schedules a read of a newer key directory version. Returns true if the broker was already asked and did not have it. */
  askedFor(version: number): boolean;
}

const QUEUE_WINDOW = 64; // during a credential renewal, a queue's messages arrive over two connections
const MAX_ANSWERS = 64; // the most error answers sent for one refused frame

/** Applies a sealer's decisions to the messages of one link. Empty messages are probes, barriers and removals, and have no seal. */
export class MessageGuard implements Guard {
  readonly overhead = SEAL_BYTES + 576; // the seal, plus room for the protection scope's name and the headers as JSON
  readonly #context: TrustContext;
  readonly #sealer: Sealer;
  readonly #on: GuardEvents;

  constructor(context: TrustContext, sealer: Sealer, on: GuardEvents) {
    this.#context = context;
    this.#sealer = sealer;
    this.#on = on;
  }

  outgoing(
    subject: string,
    data: Uint8Array,
    reply: string | undefined,
    headers: OutgoingHeaders,
  ): ReturnType<Guard["outgoing"]> {
    const channel = data.length === 0 ? undefined : this.#sealer.channels.of(subject);
    if (channel === undefined || channel.rule.protection === "none") return { data, headers };
    const [inside, outside] = splitHeaders(headers);
    const sealed = this.#sealer.seal(channel, { data, headers: inside }, reply);
    if (!(sealed instanceof Rejection)) return { data: sealed, headers: outside };
    if (channel.kind !== "copy") queueMicrotask(() => this.#on.withheld(subject, sealed));
    return undefined;
  }

  incoming(pattern: string, onMessage: OnMessage, mixed?: () => boolean): OnMessage {
    const window = new ReplayWindow(mixed ? QUEUE_WINDOW : 1, mixed);
    return (data, subject, reply, headers) => {
      const { channels } = this.#sealer;
      // Check the subject: a JetStream consumer can deliver to any subscription, and keeps a message's original subject.
      if (!subjectMatches(pattern, subject))
        return this.#on.rejected(pattern, new Rejection("tampered"));
      const origin = channels.originOf(subject);
      if (origin !== undefined) {
        if (headers === undefined) return;
        const header = (name: string): string => headers.last(name);
        const opened = this.stored({ ...direct(data, headers), header }, [origin]);
        if (opened instanceof Error) return; // the reader will find the message in the stream
        return onMessage(opened.data, subject, reply, headersOf(opened));
      }
      const channel = data.length === 0 ? undefined : channels.of(subject);
      // Check the reply subject, or an outsider could make this process sign an answer for any subject.
      const back = reply !== undefined && this.#mayAnswer(channel, reply) ? reply : undefined;
      const opened = channel && this.#sealer.open(channel, data, { window, reply });
      if (opened instanceof Rejection) this.#refuse(channel!, subject, back, opened);
      else onMessage(opened?.data ?? data, subject, back, headers);
    };
  }

  stored(message: Kept, asked: readonly string[]): Pick<Kept, "data" | "header"> | MeshError {
    const { subject, data, sequence } = message;
    if (!asked.some((pattern) => subjectMatches(pattern, subject))) {
      const rejection = new Rejection("tampered");
      this.#on.rejected(asked[0]!, rejection);
      return rejection.toError(`A stored message on ${asked[0]}`);
    }
    const channel = data.length === 0 ? undefined : this.#sealer.channels.of(subject);
    // No answer is ever stored: such a subject is that of a JSON topic, and only looks like an inbox.
    if (channel === undefined || channel.kind === "answer") return message;
    const scheduled = channel.kind === "task" && Boolean(message.header("Nats-Scheduler"));
    const storedAt = firstStoredAt(this.#sealer.identity, message, message.header(FIRST_STORED));
    const opened = this.#sealer.open(channel, data, { sequence, storedAt, scheduled });
    if (opened === undefined) return message;
    if (!(opened instanceof Rejection)) {
      // Mark every task for a recheck, because it may be a replayed copy of one that has ended.
      // The value "1" stays reserved for a task that a process has marked itself.
      const recheck = opened.headers?.[RECHECK] === "1" ? "1" : "sealed";
      const inside =
        channel.kind === "task" ? { ...opened.headers, [RECHECK]: recheck } : opened.headers;
      return { data: opened.data, header: joinHeaders(inside, message) };
    }
    this.#on.rejected(subject, opened);
    const error = opened.toError(`The message stored on ${subject} at ${sequence}`);
    if (this.#undecided(opened)) return error;
    return { data: refusedBytes(error, data), header: joinHeaders(undefined, message) };
  }

  reply(subject: string, inbox: string): string {
    const channel = this.#sealer.channels.of(subject);
    return channel === undefined ? inbox : scopedReply(inbox, channel.scope);
  }

  answers(subject: string, reply: string | undefined): boolean {
    if (subject === reply) return true;
    if (reply === undefined) return false; // the request is between two attempts, and expects no answer
    const scope = replyScope(reply);
    if (scope === undefined || scope === replyScope(subject)) return true;
    this.#on.rejected(subject, new Rejection("unsigned"));
    return false;
  }

  #mayAnswer(channel: Channel | undefined, reply: string): boolean {
    const scope = replyScope(reply);
    return (
      this.#sealer.channels.isInbox(reply) && (scope === undefined || scope === channel?.scope)
    );
  }

  /** True if the rejection may be this process's fault, because it lacks a key or the newest directory. */
  #undecided({ reason, newerVersion }: Rejection): boolean {
    const unknown = reason === "forged" || reason === "forbidden" || reason === "locked";
    if (!unknown || newerVersion === undefined) return reason === "locked";
    return !this.#on.askedFor(newerVersion) || reason !== "forged";
  }

  /** Rejects a message and tells the caller why, so that it does not wait. An unsigned request never gets a signed answer. */
  #refuse(
    { kind }: Channel,
    subject: string,
    reply: string | undefined,
    rejection: Rejection,
  ): void {
    const { reason, requests } = rejection;
    if (kind === "copy" && reason === "locked") return; // a tap simply does not see what its role may not read
    this.#undecided(rejection);
    this.#on.rejected(subject, rejection);
    if (kind !== "request" || reply === undefined || requests === undefined) return;
    if (reason === "unsigned" && replyScope(reply) !== undefined) return;
    const { link, client: sender } = this.#context;
    const payload = encodePayload(rejection.toError("The request").toJSON());
    const answers = new FrameWriter();
    try {
      readFrame(requests, ({ id }) => {
        if (answers.count === MAX_ANSWERS) return;
        answers.write({ kind: KINDS.error, id, sender, name: "", sentAt: nowUs(), payload });
      });
      link.publish(reply, answers.take());
    } catch {
      // The data was not a valid frame, so there is nothing to answer.
    }
  }
}
