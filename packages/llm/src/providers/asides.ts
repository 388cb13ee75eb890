import type { LanguageModelV4Usage } from "@ai-sdk/provider";

interface Said {
  readonly refusal?: unknown;
}

/** A chat completion or a chunk of one. `x_groq` is `XGroq` of Groq's Python SDK. */
interface Completion {
  readonly choices?: readonly { readonly message?: Said; readonly delta?: Said }[];
  readonly x_groq?: {
    readonly error?: unknown;
    readonly usage?: { readonly prompt_tokens?: number; readonly completion_tokens?: number };
  };
}

/** What answers hold in fields that the AI SDK does not hand on. */
export class Asides {
  /** The words with which the model has declined. */
  refusal = "";
  /** Why the provider has ended the stream early. */
  error: unknown;
  #usage: NonNullable<Completion["x_groq"]>["usage"];

  /** Takes in a whole body, or the next chunk. */
  read(body: unknown): this {
    const { choices, x_groq: groq } = (body ?? {}) as Completion;
    const { refusal } = choices?.[0]?.message ?? choices?.[0]?.delta ?? {};
    if (typeof refusal === "string") this.refusal += refusal;
    this.error ??= groq?.error;
    this.#usage = groq?.usage ?? this.#usage;
    return this;
  }

  /** The usage, with what was told aside if nothing else was. */
  complete(usage: LanguageModelV4Usage): LanguageModelV4Usage {
    if (this.#usage === undefined || usage.inputTokens.total !== undefined) return usage;
    return {
      inputTokens: { ...usage.inputTokens, total: this.#usage.prompt_tokens },
      outputTokens: { ...usage.outputTokens, total: this.#usage.completion_tokens },
    };
  }
}
