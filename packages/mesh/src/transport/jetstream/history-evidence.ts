import type { StreamInfo } from "@nats-io/jetstream";
import { MeshError } from "@plexus/core";
import { getMessage, type BrokerApi } from "./broker-api.ts";
import { brokerTime } from "./broker-time.ts";
import { restoresIn } from "./restore-mark.ts";
import { stored, type StoredMessage } from "./stored-message.ts";

/** Identifies a message that a stream has held. The sequence alone is not enough, because a stream that lost its end reuses sequences. */
export interface Mark {
  readonly sequence: number;
  readonly subject?: string | undefined;
  /** When the message was stored, in ms since the epoch by the broker's clock. A write's confirmation does not include this. */
  readonly storedAt?: number | undefined;
}

/** A position in a stream: a sequence, or a time in milliseconds since the epoch by the broker's clock. */
export type Place = { readonly sequence: number } | { readonly time: number | Date };

const ROUNDING_MS = 1; // tolerance for comparing storage times: the broker reports ns, and this process remembers ms
const REACHABLE_NS = 2.5e9; // a leader hears from its followers every second
const MOST_AT_ONCE = 64;

/** Asks a stream's leader whether it still has messages that this process has seen. API errors are passed on, even "no such stream". */
export class HistoryEvidence {
  readonly #broker: BrokerApi;
  readonly #stream: string;

  constructor(broker: BrokerApi, stream: string) {
    this.#broker = broker;
    this.#stream = stream;
  }

  /** True if the stream has lost the message. One that was deleted or has expired is not lost. */
  async lost({ sequence, subject, storedAt }: Mark): Promise<boolean> {
    // A process that only writes to a stream may lack the right to read its messages.
    const there =
      (subject ?? storedAt) === undefined ? undefined : await this.#get({ seq: sequence });
    if (there) return there.subject !== (subject ?? there.subject) || isAnother(there, storedAt);
    const { config, created, state } = await this.#info();
    if (state.last_seq < sequence) return true;
    if (storedAt === undefined) return false;
    // A restore creates the stream anew, so it is younger than the messages of its backup.
    const isRestored = sequence <= (restoresIn(config).at(-1)?.sequence ?? 0);
    if (!isRestored && Date.parse(created) > storedAt + ROUNDING_MS) return true;
    return ((await this.#after(storedAt, ">"))?.sequence ?? Infinity) <= sequence;
  }

  /** True if the stream has lost any of these messages. For a stream that keeps the last message of each subject forever. */
  async lostAny(marks: readonly Mark[]): Promise<boolean> {
    const left = marks.toSorted((a, b) => b.sequence - a.sequence);
    for (let count = 1; left.length > 0; count = Math.min(count * 4, MOST_AT_ONCE)) {
      const outcomes = await Promise.all(
        left.splice(0, count).map((mark) => this.#outcomeOf(mark)),
      );
      if (outcomes.includes("lost")) return true;
      if (outcomes.includes("kept")) return false; // a stream loses only its end, so all older messages are kept too
    }
    return false;
  }

  /**
   * After a stream may have lost writes, returns the highest sequence up to the given message's that no newer message on `subject` reuses.
   */
  async keptUpTo({ sequence, storedAt }: Mark, subject = ">"): Promise<number> {
    const { last_seq: last } = (await this.#info()).state; // read this first, so that a message stored in the meantime counts as new
    const newer = storedAt === undefined ? undefined : await this.#after(storedAt, subject);
    return Math.min(sequence, last, (newer?.sequence ?? Infinity) - 1);
  }

  /** The first message on `subject` at or after a sequence or time. */
  first(subject: string, from: Place): Promise<StoredMessage | undefined> {
    const start = "time" in from ? { start_time: brokerTime(from.time) } : { seq: from.sequence };
    return this.#get({ ...start, next_by_subj: subject });
  }

  /** Throws `NOT_CONNECTED` if the answering broker may be a deposed leader, whose answers are stale. */
  async assertMajority(): Promise<void> {
    const followers = (await this.#info()).cluster?.replicas ?? [];
    const reachable = followers.filter(({ active }) => active > 0 && active < REACHABLE_NS);
    if (2 * (reachable.length + 1) > followers.length + 1) return;
    throw new MeshError("NOT_CONNECTED", `The leader of ${this.#stream} has no majority.`);
  }

  async #outcomeOf({ sequence, subject, storedAt }: Mark): Promise<"lost" | "kept" | "unknown"> {
    const last = await this.#get({ last_by_subj: subject });
    if (last === undefined) {
      const { config, state } = await this.#info();
      return config.allow_msg_ttl && state.last_seq >= sequence ? "unknown" : "lost"; // the message may have been pruned
    }
    if (last.sequence < sequence) return "lost";
    if (last.sequence > sequence || storedAt === undefined) return "unknown";
    return isAnother(last, storedAt) ? "lost" : "kept";
  }

  #after(storedAt: number, subject: string): Promise<StoredMessage | undefined> {
    return this.first(subject, { time: storedAt + 2 * ROUNDING_MS });
  }

  #info(): Promise<StreamInfo> {
    return this.#broker.api(`STREAM.INFO.${this.#stream}`, {});
  }

  /** Reads a message without verifying or decrypting it, because only its sequence, subject and time matter. */
  async #get(query: object): Promise<StoredMessage | undefined> {
    const message = await getMessage(this.#broker, this.#stream, query);
    return message && stored(message);
  }
}

function isAnother(message: StoredMessage, storedAt: number | undefined): boolean {
  return storedAt !== undefined && Math.abs(message.storedAt - storedAt) > ROUNDING_MS;
}
