import type { Answer, AnswerStream, SectionLabel, TextSection } from "@plexus/llm";
import { Disclosed } from "../base/errors.ts";
import type { AnswerConstraints } from "./constraints.ts";
import type { Chat, Reply } from "./dialect.ts";
import type { MetadataSealer } from "./metadata-sealer.ts";

const BETWEEN_MESSAGES = "\n\n";

/** Converts a model's answer to one request into the caller's response. */
export class Replier {
  readonly #chat: Chat;
  readonly #constraints: AnswerConstraints;
  readonly #sealer: MetadataSealer;
  /** Identifies which of the answer's messages the last streamed chunk belonged to, since a model may answer in several messages. */
  #label: SectionLabel | undefined;

  constructor(chat: Chat, constraints: AnswerConstraints, sealer: MetadataSealer) {
    this.#chat = chat;
    this.#constraints = constraints;
    this.#sealer = sealer;
  }

  async whole(answer: Answer): Promise<object> {
    const sections = this.#sectionsOf(answer);
    const text = sections.map((one) => one.text).join(BETWEEN_MESSAGES);
    return this.#chat.writer.whole({ text, sections, ...(await this.#ending(answer)) });
  }

  /** Yields the frames of a streamed answer, or of a complete answer that was checked first. */
  async *frames(source: AnswerStream | Promise<Answer>): AsyncGenerator<string> {
    const isWhole = source instanceof Promise;
    if (isWhole) for (const one of this.#sectionsOf(await source)) yield this.piece(one.text, one);
    else for await (const text of source) yield this.piece(text, source.label);
    yield await this.end(isWhole ? await source : this.checked(await source.answer));
  }

  /** Returns a streamed answer, or throws `INVALID_OUTPUT` if it breaks the request's constraints. */
  checked(answer: Answer): Answer {
    const problem = this.#constraints.problem(answer);
    if (problem === undefined) return answer;
    const text = `Model ${answer.model}: the answer fails its check: ${problem}`;
    throw new Disclosed("INVALID_OUTPUT", text);
  }

  /** The frames that follow the text of a stream. */
  async end(answer: Answer): Promise<string> {
    return this.#chat.writer.end(await this.#ending(answer));
  }

  #sectionsOf(answer: Answer): readonly TextSection[] {
    const text = this.#constraints.content(answer);
    const { sections = [{ text }] } = answer;
    return text === answer.text ? sections : [{ ...sections.at(-1), text }];
  }

  /** The frames for one piece of a stream's text. */
  piece(text: string, label: SectionLabel = {}): string {
    const { writer } = this.#chat;
    const isNext = text !== "" && this.#label !== undefined && this.#label.id !== label.id;
    if (text !== "") this.#label = label;
    return writer.piece(isNext && !writer.keepsMessages ? BETWEEN_MESSAGES + text : text, label);
  }

  async #ending(answer: Answer): Promise<Omit<Reply, "text">> {
    const { toolCalls, finishReason, usage } = answer;
    const allowed = this.#chat.parallelCalls ? toolCalls : toolCalls.slice(0, 1);
    const calls = allowed.map(async ({ id, name, input, meta }) => ({
      id,
      name,
      input,
      kept: meta && (await this.#sealer.seal(meta)),
    }));
    return { calls: await Promise.all(calls), finishReason, usage, facts: factsOf(answer) };
  }
}

/** The details of an answer that the APIs have no field for. They are sent as `plexus`. */
export function factsOf(answer: Pick<Answer, "model" | "costUsd"> & Partial<Answer>): object {
  const { model, costUsd, unpriced, attempts, cache, cheapFirst, sources } = answer;
  return {
    model,
    costUsd: unpriced ? null : costUsd,
    unpriced,
    attempts,
    cache,
    cheapFirst,
    sources,
  };
}
