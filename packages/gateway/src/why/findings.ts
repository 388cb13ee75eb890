import { approvalIn, dropOldest, isMeshError, readEffectId, toJson, truncate } from "@plexus/core";
import { TITLES, type Explanation, type Fact, type Part } from "./explanation.ts";
import type { TaskReport } from "@plexus/mesh";

const MAX_FACTS = 100;
const MAX_VALUE = 16_000;
const MAX_WORDS = 400;

/** Collects the facts of an explanation, without duplicates and within size limits. */
export class Findings {
  readonly missing = new Set<string>();
  /** The names of the record stores, such as traces or model calls, that this user may not read. */
  readonly denied = new Set<string>();
  /** Numbers the tool approvals, so that the inbox's records, which name the person, can replace them. */
  #toolApprovals = 0;
  readonly #parts = new Map<Part, Map<unknown, Fact>>();

  /** @param key identifies duplicates; a later fact replaces an earlier fact with the same key */
  add(part: Part, fact: Fact, key: unknown = fact): void {
    const facts = this.#parts.getOrInsert(part, new Map()).set(key, fact);
    if (facts.size <= MAX_FACTS) return;
    dropOldest(facts);
    this.missing.add(`"${TITLES[part]}" shows only the last ${MAX_FACTS} entries.`);
  }

  has(part: Part): boolean {
    return this.#parts.has(part);
  }

  /** Adds the reasons that the application has recorded: a text, or a list of texts. */
  reasons(why: unknown): void {
    for (const text of [why].flat()) {
      if (typeof text === "string") this.add("reasons", { text: text.slice(0, MAX_VALUE) }, text);
    }
  }

  /** Classifies an effect that a handler or a node has recorded, and adds it as a fact. */
  effect(id: string, value: unknown, at: number): void {
    const { name, gate, isWhy } = readEffectId(id);
    if (isWhy) this.reasons(value);
    else if (typeof field(value, "model") === "string" && field(value, "finishReason")) {
      this.answer(field(value, "model") as string, value, { at, value });
    } else if (gate === "approval") {
      const { text, tone } = verdict("A person", value);
      this.add(
        "approvals",
        { text: `${text} It was about the call of a tool.`, tone, at, value },
        this.#toolApprovals++,
      );
    } else if (
      name.includes("tool") &&
      field(value, "name") &&
      field(value, "output") !== undefined
    ) {
      const how = field(value, "failed") ? "failed" : "answered";
      this.add("steps", {
        text: `The tool ${words(field(value, "name"))} ${how}: ${words(field(value, "output"), 100)}`,
        at,
        value,
      });
    } else this.add("steps", { text: `It recorded "${id}".`, at, value });
  }

  attempts(history: TaskReport["history"]): void {
    for (const { attempt, code, message, at, postponed } of history) {
      if (code === "INPUT_REQUIRED" || code === "WAITING") continue;
      const text = `Attempt ${attempt} ${postponed ? "was postponed" : "failed"}, ${code}: ${message}`;
      this.add("steps", { text, tone: "bad", at });
    }
  }

  /** Adds a model's answer. */
  answer(model: string, answer: unknown, fact: Omit<Fact, "text">): void {
    const tools = [field(answer, "toolCalls") ?? []]
      .flat()
      .map((one) => `${words(field(one, "name"))} ${words(field(one, "input"))}`);
    const text =
      tools.length > 0
        ? `Model ${model} asked for the tool ${tools.join(", ")}`
        : `Model ${model} answered: ${words(field(answer, "text") ?? answer)}`;
    this.add("models", { ...fact, text }, text);
  }

  /** Reads one source. A failure is noted in `missing`, so that the other sources are still reported. */
  async read<T>(what: string, read: () => Promise<T>): Promise<T | undefined> {
    try {
      return await read();
    } catch (error) {
      if (!isMeshError(error) || error.code === "NOT_CONNECTED") throw error;
      if (error.code === "UNAUTHORIZED") this.denied.add(what);
      this.missing.add(`${what} cannot be read: ${error.message}`);
      return undefined;
    }
  }

  get parts(): Explanation["parts"] {
    return (Object.keys(TITLES) as Part[])
      .filter((part) => this.has(part))
      .map((part) => {
        const facts = Array.from(this.#parts.get(part)!.values(), bounded);
        if (part === "steps" || part === "models") facts.sort((a, b) => (a.at ?? 0) - (b.at ?? 0));
        return { part, title: TITLES[part], facts };
      });
  }
}

export function field(value: unknown, name: string): unknown {
  return (value as Record<string, unknown> | null | undefined)?.[name];
}

/** Formats a value for use in a sentence, truncated to `most` characters. */
export function words(value: unknown, most = MAX_WORDS): string {
  const text = typeof value === "string" ? value : JSON.stringify(toJson(value ?? null));
  return truncate(text, most);
}

/** A person's answer in words. */
export function verdict(who: string, answer: unknown): Pick<Fact, "text" | "tone"> {
  const approved = approvalIn(field(answer, "approved") ?? answer);
  if (approved === undefined) return { text: `${who} answered "${words(answer)}".` };
  const reason = field(answer, "reason");
  const end = reason ? `: "${words(reason)}".` : ".";
  return approved
    ? { text: `${who} approved it${end}`, tone: "good" }
    : { text: `${who} refused it${end}`, tone: "bad" };
}

function bounded(fact: Fact): Fact {
  return fact.value === undefined ? fact : { ...fact, value: boundedValue(fact.value) };
}

/** A value, or the start of its text if it is large. */
export function boundedValue(value: unknown): unknown {
  const text = words(value, MAX_VALUE);
  return text.length > MAX_VALUE ? text : value;
}
