import {
  ByteCache,
  ChurnMap,
  KINDS,
  bytesInMemory,
  toMeshError,
  type Envelope,
} from "@plexus/core";
import { readSentCommand, type Arrived } from "./command.ts";
import type { Answer } from "../../runtime/reply.ts";

/** A request that is being handled, or has just been answered. */
export interface OpenRequest {
  /** The reply subject from the caller's latest repetition of the request. */
  reply: string | undefined;
  /** The deadline in the latest repetition, in monotonic ms. A caller may extend it while its large input is fetched. */
  untilMs: number;
  response?: Pick<Answer, "kind" | "value"> | undefined;
}

const DEFAULT_TIMEOUT_MS = 30_000; // for callers that send no deadline

/** How long the caller of a request waits, in ms. */
export function timeoutOf({ deadline, sentAt }: Envelope): number {
  return deadline === undefined ? DEFAULT_TIMEOUT_MS : (deadline - sentAt) / 1_000;
}

/** A caller repeats a request that takes longer than this. */
const REPEATED_MS = 100;
/** How many quickly answered requests are kept for deduplication. A caller repeats those too if the request or answer was delayed. */
const MAX_QUICK = 256;
/** For how many 100 ms ticks after its answer a repeated request may arrive. Ticks, not time: it waits in the socket during a stall. */
const CROSSING_TICKS = 30;
const LARGE_ANSWER_BYTES = 4 * 1024;

/**
 * The requests of all partitions whose large answer is cached. A request that loses its answer stays known, so a repetition that crosses
 * the answer runs nothing. A caller that has missed the answer is served when the request has expired.
 */
const largeAnswers = new ByteCache<OpenRequest, OpenRequest>({
  maxBytes: 8 * 1024 * 1024,
  evicted: (request) => void (request.response = undefined),
});

/**
 * Deduplicates a partition's requests by id. A caller repeats its request twice a second during a slow command, and a repetition may cross
 * the answer. Without this cache, a command that leaves no record would then run again.
 */
export class OpenRequests {
  readonly #requests = new ChurnMap<string, OpenRequest>();
  /** Answered slow requests, oldest first, each with the tick at which it expires. */
  readonly #answered = new Map<string, number>();
  /** Quickly answered requests, oldest first, each with the tick at which it expires. */
  readonly #quick: { readonly id: string; readonly until: number }[] = [];
  #ticks = 0;

  get(id: string): OpenRequest | undefined {
    return this.#requests.get(id);
  }

  add(id: string, request: OpenRequest): void {
    this.#requests.set(id, request);
  }

  /** Records that a request was answered. @param told the answer to cache, or undefined if the caller must send the request again */
  answered(id: string, response: OpenRequest["response"], tookMs: number): void {
    const request = this.#requests.get(id);
    if (request === undefined || response === undefined) {
      this.#requests.delete(id);
      return;
    }
    request.response = response;
    const bytes = bytesInMemory(response.value);
    if (bytes > LARGE_ANSWER_BYTES) largeAnswers.set(request, request, bytes);
    const until = this.#ticks + CROSSING_TICKS;
    if (tookMs >= REPEATED_MS) {
      this.#answered.set(id, until);
      return;
    }
    if (this.#quick.push({ id, until }) > MAX_QUICK) this.#forgetOldestQuick();
  }

  /** Expires old answers. Called every 100 ms. */
  tick(): void {
    this.#ticks++;
    if (this.#quick.length + this.#answered.size === 0) return;
    while ((this.#quick[0]?.until ?? Infinity) <= this.#ticks) this.#forgetOldestQuick();
    for (const [id, until] of this.#answered) {
      if (until > this.#ticks) return;
      this.#answered.delete(id);
      this.#forget(id);
    }
  }

  #forgetOldestQuick(): void {
    const oldest = this.#quick.shift();
    if (oldest) this.#forget(oldest.id);
  }

  #forget(id: string): void {
    const request = this.#requests.get(id);
    if (request) largeAnswers.delete(request);
    this.#requests.delete(id);
  }
}

/** The error to send if a waiting request can no longer succeed, for example because the broker's storage has filled up. */
export function objection(
  partition: { assertViable(arrived: Arrived): void },
  envelope: Envelope,
): OpenRequest["response"] {
  if (envelope.kind === KINDS.large) return undefined; // the announcement of a large request does not contain its command
  const { recipient: key = "", name } = envelope;
  try {
    partition.assertViable({ key, name, command: readSentCommand(envelope), envelope });
    return undefined;
  } catch (error) {
    return { kind: KINDS.error, value: toMeshError(error).toJSON() };
  }
}
