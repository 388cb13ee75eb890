import { quote, toJson, withoutSecrets } from "@plexus/core";
import { invalid } from "../base/invalid.ts";

const PATTERNS = {
  emails: /[\p{L}\d._%+-]{1,64}@[\p{L}\d-]{1,63}(?:\.[\p{L}\d-]{1,63})+/gu,
  cards: /\b\d(?:[ -]?\d){12,18}\b/g,
  phones: /\+\d(?:[ ()./-]{0,2}\d){6,14}|\(?\b\d{3}[ ).-]{1,2}\d{3}[ .-]\d{4}\b/g,
};

/** Selects data to hide from the call log: a built-in pattern, a RegExp, a JSON field, or a function that cleans a text. */
export type RedactionRule =
  | keyof typeof PATTERNS
  | RegExp
  | { readonly field: string }
  | ((text: string) => string);

const HIDDEN = "[hidden]";

/** Applies redaction rules to texts and nested data. Keys and passwords with a recognizable format are always hidden. */
export class Redaction {
  readonly #fields = new Set<string>();
  readonly #steps: ((text: string) => string)[] = [];

  constructor(rules: readonly RedactionRule[]) {
    for (const rule of [rules].flat()) {
      const pattern = typeof rule === "string" ? PATTERNS[rule] : rule;
      if (typeof rule === "function") this.#steps.push(rule);
      else if (pattern instanceof RegExp) {
        const everywhere = new RegExp(pattern, `${pattern.flags.replaceAll(/[gy]/g, "")}g`);
        this.#steps.push((text) => text.replace(everywhere, HIDDEN));
      } else if (typeof pattern === "object" && typeof pattern?.field === "string")
        this.#fields.add(pattern.field.toLowerCase());
      else
        throw invalid(
          `calls.redact takes "emails", "cards", "phones", a RegExp, { field } or a function, not ${quote(rule)}.`,
        );
    }
  }

  text(text: string): string {
    return withoutSecrets(
      this.#steps.reduce((clean, step) => step(clean), this.#withoutFields(text)),
    );
  }

  data(value: unknown): unknown {
    return this.#walk(toJson(value));
  }

  #walk(value: unknown): unknown {
    if (typeof value === "string") return this.text(value);
    if (typeof value === "number")
      return this.text(String(value)) === String(value) ? value : HIDDEN;
    if (typeof value !== "object" || value === null) return value;
    if (Array.isArray(value)) return value.map((one) => this.#walk(one));
    return Object.fromEntries(
      Object.entries(value).map(([name, one]) => [
        this.text(name),
        this.#hides(name) ? HIDDEN : this.#walk(one),
      ]),
    );
  }

  #hides(field: string): boolean {
    return this.#fields.has(field.toLowerCase()) || /^(password|secret|api[-_]?key)$/i.test(field);
  }

  /** Hides fields inside a text, because prompts and answers often embed JSON. */
  #withoutFields(text: string): string {
    let [clean, from] = ["", 0];
    for (const { 0: whole, 1: name, index } of text.matchAll(/"([^"\n]{1,100})"\s*:\s*/g)) {
      if (index < from || !this.#hides(name!)) continue;
      clean += `${text.slice(from, index + whole.length)}"${HIDDEN}"`;
      from = endOfValue(text, index + whole.length);
    }
    return clean + text.slice(from);
  }
}

function endOfValue(text: string, start: number): number {
  let depth = 0;
  for (const { 0: token, index } of text
    .slice(start)
    .matchAll(/"(?:[^"\\]|\\.)*"?|[[\]{}]|[^\s,"[\]{}]+/g)) {
    if (token === "{" || token === "[") depth++;
    else if (token === "}" || token === "]") depth--;
    if (depth <= 0) return start + index + token.length;
  }
  return text.length;
}
