import { onAbort, type PartPiece } from "@plexus/core";
import type { Answer } from "../answers/answer.ts";
import type { Deployment } from "./deployment.ts";
import { Failure } from "../base/failure.ts";
import type { AnswerPart, Relay, SectionLabel } from "../base/model.ts";
import { abortFailure } from "../resilience/attempt.ts";
import type { Call } from "./route.ts";

/** A call whose answer is streamed. No request is sent until `parts` is read. */
interface StreamedCall {
  readonly call: Pick<Call, "cost" | "signal">;
  readonly parts: AsyncGenerator<{ part: AnswerPart; deployment: Pick<Deployment, "id"> }>;
  readonly relay?: Relay | undefined;
  ended(answer: Answer | undefined, error: unknown): void;
}

/** A streamed answer. Iterate over it once to get the text in chunks. Leaving the loop early cancels the call. */
export class AnswerStream implements AsyncIterable<string> {
  /** @internal Identifies the message of the last chunk read. Valid only until `answer` is used, because that reads ahead. */
  label: SectionLabel | undefined;
  /** @internal Receives the pieces of a request with `parts`, in order with the text. `undefined` voids the earlier pieces. */
  onPiece: ((piece: PartPiece | undefined) => void) | undefined;
  readonly #answer = Promise.withResolvers<Answer>();
  readonly #left = new AbortController();
  readonly #texts: AsyncGenerator<string, void>;
  readonly #unwatch: (() => void) | undefined;
  /** Chunks requested ahead of the consumer. Undefined while the consumer sets the pace. */
  #ahead: Promise<IteratorResult<string>>[] | undefined;

  /** @param begin starts the call, with a signal that fires when the consumer leaves the loop */
  constructor(begin: (left: AbortSignal) => StreamedCall) {
    this.#answer.promise.catch(() => undefined); // the stream's consumer gets the error anyway
    const streamed = begin(this.#left.signal);
    this.#texts = this.#read(streamed);
    // Drain an aborted call, so that it releases its concurrency slot and its budget even if the consumer has stopped reading.
    this.#unwatch = onAbort(streamed.call.signal, () => void this.#readAhead());
  }

  /**
   * The complete answer. Rejects with the error that the iteration throws, or with `CANCELED` if the loop was left early. You need not
   * iterate: unread chunks are buffered for a later loop.
   */
  get answer(): Promise<Answer> {
    void this.#readAhead();
    return this.#answer.promise;
  }

  [Symbol.asyncIterator](): AsyncIterableIterator<string> {
    return {
      next: () => this.#ahead?.shift() ?? this.#texts.next(),
      return: () => {
        this.#left.abort(stoppedReading());
        this.#ahead = [];
        return this.#texts.return();
      },
      [Symbol.asyncIterator]() {
        return this;
      },
    };
  }

  async #readAhead(): Promise<void> {
    if (this.#ahead !== undefined) return;
    const ahead: Promise<IteratorResult<string>>[] = [];
    this.#ahead = ahead;
    for (;;) {
      const next = this.#texts.next();
      ahead.push(next);
      if ((await next.catch(() => ({ done: true }))).done) return;
    }
  }

  async *#read(streamed: StreamedCall): AsyncGenerator<string, void> {
    const { call, parts } = streamed;
    let answer: Answer | undefined;
    let failure: unknown;
    try {
      if (call.signal.aborted) throw abortFailure(call.signal);
      for await (const { part, deployment } of parts) {
        if (part.type === "piece") {
          this.onPiece?.(part.piece);
          continue;
        }
        streamed.relay?.hear((part.type === "text" ? part : part.reply).relayed ?? []);
        if (part.type === "text") {
          this.label = part.label;
          yield part.text;
          if (this.#left.signal.aborted) return;
        } else {
          answer = call.cost.answer(part.reply, deployment.id);
          this.#answer.resolve(answer);
        }
      }
    } catch (error) {
      failure = error instanceof Failure ? error.toMeshError("stream") : error;
      throw failure;
    } finally {
      this.#unwatch?.();
      if (answer === undefined) {
        failure ??= stoppedReading().toMeshError("stream");
        this.#answer.reject(failure);
      }
      streamed.ended(answer, failure);
    }
  }
}

function stoppedReading(): Failure {
  return new Failure("aborted", "the caller stopped reading.");
}
