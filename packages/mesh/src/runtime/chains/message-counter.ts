import {
  BoundedMap,
  KINDS,
  MeshError,
  encodePayload,
  isSubject,
  isToken,
  type Envelope,
} from "@plexus/core";
import { ignoring } from "../../base/expected-errors.ts";
import { askAt } from "../control-request.ts";
import { nowUs } from "../../base/clock.ts";
import { noteBadMessage, type Runtime } from "../runtime.ts";

const ANSWER_MS = 5_000;
const MAX_COUNTS = 100_000;

/** Counts the messages charged to each call budget: locally for this process's requests, and by request for other processes'. */
export class MessageCounter {
  /** The subject in this process's inbox to which other processes send their counts. */
  readonly subject: string;
  readonly #runtime: Runtime;
  /** The number of messages charged to each call budget, by budget id, least recently used first. */
  readonly #counts = new BoundedMap<string, number>(MAX_COUNTS);

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
    this.subject = `${runtime.subjects.inbox(runtime.client)}.tally`;
  }

  /**
   * Charges messages to a call budget, and resolves with the total, or with undefined if the counting process has ended.
   * @param subject the subject of the process that counts for this budget
   */
  async add(account: string, subject: string, messages: number): Promise<number | undefined> {
    // The counters of all releases take one message at a time, and answer in order.
    const counting = Array.from({ length: messages }, () => this.#addAt(account, subject));
    return (await Promise.all(counting)).at(-1);
  }

  async #addAt(account: string, subject: string): Promise<number | undefined> {
    if (subject === this.subject) return this.#add(account);
    const asked = askAt(this.#runtime, { subject }, "tally", ANSWER_MS, [account, this.subject]);
    return asked.then(Number, ignoring("NO_AGENT"));
  }

  /** Handles another process's request to count a message. */
  answer({ id, name, value }: Envelope): void {
    const runtime = this.#runtime;
    const [account, reply] = Array.isArray(value) ? (value as unknown[]) : [];
    if (!isToken(account) || !isSubject(reply)) {
      noteBadMessage(runtime, new MeshError("BAD_MESSAGE", "Nothing to count."));
      return;
    }
    runtime.outbox.add(reply, {
      kind: KINDS.response,
      id,
      sender: runtime.client,
      name,
      sentAt: nowUs(),
      payload: encodePayload(this.#add(account)),
    });
  }

  #add(account: string): number {
    const count = (this.#counts.get(account) ?? 0) + 1;
    this.#counts.set(account, count);
    return count;
  }
}
