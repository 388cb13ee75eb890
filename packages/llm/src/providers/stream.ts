import { tryParseJson, type ResponseHeaders } from "@plexus/core";
import {
  InvalidResponseDataError,
  TypeValidationError,
  type LanguageModelV4Content,
  type LanguageModelV4FinishReason,
  type LanguageModelV4GenerateResult,
  type LanguageModelV4Reasoning,
  type LanguageModelV4StreamPart,
  type LanguageModelV4Text,
  type LanguageModelV4Usage,
  type SharedV4Warning,
} from "@ai-sdk/provider";
import { ResponseExtras } from "./response-extras.ts";
import { hasEndMarker } from "./events/event-body.ts";
import { holdsError } from "../base/error-body.ts";
import { fieldsOf } from "../base/fields.ts";
import { Failure } from "../base/failure.ts";
import type { ModelPart, ModelReply, SectionLabel } from "../base/model.ts";
import { notAnAnswer, toFailure, failureOfErrorObject, type FailureContext } from "./failure.ts";
import type { PartReader } from "./events/part-reader.ts";
import { labelOf } from "./sections.ts";

/** The contents of a successful response, either non-streamed or collected at the end of a stream. */
export interface RawReply {
  readonly content: readonly LanguageModelV4Content[];
  readonly usage: LanguageModelV4Usage;
  readonly finishReason: LanguageModelV4FinishReason;
  readonly extras: ResponseExtras;
  /** The reader that has collected the stream's parts, if the request has `parts`. */
  readonly reader?: PartReader | undefined;
  readonly headers?: ResponseHeaders | undefined;
  readonly warnings?: readonly SharedV4Warning[];
}

/** The finish reason of a stream that has ended in order without naming one, as Snowflake's do. */
export const UNNAMED_END: LanguageModelV4FinishReason = { unified: "stop", raw: undefined };

/** Reads an answer that was not streamed. Throws a `Failure` for an error with status 200, beside the answer or in place of its text. */
export function readWhole(
  result: LanguageModelV4GenerateResult,
  context: FailureContext,
): RawReply {
  const { body, headers } = result.response ?? {};
  const { choices } = fieldsOf(body);
  const error: unknown = [body, Array.isArray(choices) && choices[0]].find(holdsError);
  if (error !== undefined) throw failureOfErrorObject(error, context);
  return { ...result, extras: new ResponseExtras().read(body), headers };
}

/** Converts an AI SDK stream to text chunks, followed by the whole reply. Rejects with a `Failure`. */
export async function* readStream(
  parts: AsyncIterable<LanguageModelV4StreamPart>,
  context: FailureContext,
  signal: AbortSignal,
  toReply: (raw: RawReply) => ModelReply,
  reader?: PartReader,
): AsyncGenerator<ModelPart> {
  const content: LanguageModelV4Content[] = [];
  const thoughts = new Map<string, LanguageModelV4Reasoning>();
  const extras = new ResponseExtras();
  let warnings: readonly SharedV4Warning[] = [];
  let told: LanguageModelV4Text["providerMetadata"];
  let label: SectionLabel | undefined;
  let shown = false;
  let begun = false;
  let broken: Failure | undefined;
  try {
    for await (const part of parts) {
      if (reader) for (const piece of reader.read(part)) yield { type: "piece", piece };
      if (part.type === "text-delta") {
        const last = content.at(-1);
        if (last?.type === "text" && last.providerMetadata === told) last.text += part.delta;
        else
          content.push({ type: "text", text: part.delta, ...(told && { providerMetadata: told }) });
        shown ||= part.delta !== "";
        yield { type: "text", text: part.delta, ...(label && { label }) };
      } else if (part.type === "reasoning-start" || part.type === "reasoning-delta") {
        const delta = part.type === "reasoning-delta" ? part.delta : "";
        let thought = thoughts.get(part.id);
        if (thought === undefined) {
          thoughts.set(part.id, (thought = { type: "reasoning", text: "" }));
          content.push(thought);
        }
        thought.text += delta;
        if (part.providerMetadata) thought.providerMetadata = part.providerMetadata;
        begun = true;
        yield { type: "alive", bytes: Buffer.byteLength(delta) };
      } else if (part.type === "reasoning-end") {
        // OpenAI's encrypted reasoning is complete only in this part.
        const thought = thoughts.get(part.id);
        if (thought && part.providerMetadata) thought.providerMetadata = part.providerMetadata;
      } else if (part.type === "tool-input-delta") {
        begun = true;
        yield { type: "alive", bytes: Buffer.byteLength(part.delta) };
      } else if (part.type === "tool-call" || part.type === "tool-result") content.push(part);
      else if (part.type === "text-start")
        [told, label] = [part.providerMetadata, labelOf(part.providerMetadata)];
      // A server may name the phase only when the message ends.
      else if (part.type === "text-end") Object.assign(label ?? {}, labelOf(part.providerMetadata));
      else if (part.type === "stream-start") ({ warnings } = part);
      else if (part.type === "source") extras.found(part);
      else if (part.type === "raw") extras.read(part.rawValue);
      else if (part.type === "error") {
        if (!lacksFinishReason(part.error)) broken ??= streamFailure(part.error, context);
      } else if (part.type === "finish") {
        const { usage } = part;
        const finishReason = saysEnd(part.finishReason) ? part.finishReason : UNNAMED_END;
        if (extras.error) throw failureOfErrorObject({ error: extras.error }, context);
        if (broken !== undefined) throw broken;
        if (finishReason === UNNAMED_END) {
          const isWhole = extras.isClosed(hasEndMarker(signal)) && !content.some(isCutCall);
          if (!isWhole) throw new Failure("malformed", ENDED);
        }
        yield {
          type: "end",
          reply: toReply({
            content,
            usage: extras.complete(usage),
            finishReason,
            extras,
            reader,
            warnings,
          }),
        };
        return;
      }
    }
    throw broken ?? new Failure("malformed", ENDED);
  } catch (error) {
    const failure = toFailure(error, context);
    // A failure after the first chunk becomes a `stream` failure, except for filtered or garbled output, which is due to the prompt.
    const broke = shown || (begun && (failure.kind === "network" || failure.kind === "malformed"));
    if (!broke || ["stream", "refused", "unusable"].includes(failure.kind)) throw failure;
    throw new Failure("stream", `the stream broke off: ${failure.message}`, {
      cause: failure.cause ?? failure,
      retryAfterMs: failure.retryAfterMs,
      otherwise: failure.retryAfterMs !== undefined && failure.otherwise ? "stream" : undefined,
      status: failure.status,
    });
  }
}

/** Whether the provider has reported the end of the answer. The Responses API has no finish reason for a normal end. */
export function saysEnd({ raw, unified }: LanguageModelV4FinishReason): boolean {
  return raw !== undefined || !["other", "error", "interrupted"].includes(unified);
}

const ENDED = "the stream ended without saying that the answer is complete.";

/** The library of OpenAI's format reports a missing finish reason as an error without data, just before its `finish`. */
function lacksFinishReason(error: unknown): boolean {
  return InvalidResponseDataError.isInstance(error) && error.data === undefined;
}

function isCutCall(part: LanguageModelV4Content): boolean {
  return (
    part.type === "tool-call" && part.input.trim() !== "" && tryParseJson(part.input) === undefined
  );
}

/** Classifies an error in a stream, which is either the SDK's `Error` or an object that the provider sent. */
function streamFailure(error: unknown, context: FailureContext): Failure {
  if (TypeValidationError.isInstance(error) && holdsError(error.value)) {
    return failureOfErrorObject(error.value, context);
  }
  if (TypeValidationError.isInstance(error) && typeof error.value === "string") {
    return notAnAnswer(error.value, error, context);
  }
  return error instanceof Error
    ? toFailure(error, context)
    : failureOfErrorObject({ error }, context);
}
