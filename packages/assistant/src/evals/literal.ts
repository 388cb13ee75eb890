import { withoutSecrets } from "@plexus/core";

/** Invisible characters that break lines or change the direction of text, with which a text could look like code in a review. */
const INVISIBLE = /[\u007f-\u009f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/g;
/** Test runners search a whole file for directives such as `@vitest-environment`, also inside strings. */
const DIRECTIVE = /@(?=[a-z]+-|jsx)|(?<=import)\.(?=meta)|(?<=source(?:Mapping)?)U(?=RL)/g;

/**
 * Writes a JSON value as an expression of TypeScript. No text in the value can become code, a
 * comment or a directive. Recognizable secrets are hidden, because the file is meant for git.
 */
export function literal(value: unknown, indent = 0): string {
  return JSON.stringify(
    value,
    (_, one: unknown) => (typeof one === "string" ? withoutSecrets(one) : one),
    2,
  )
    .replaceAll(INVISIBLE, escaped)
    .replaceAll(DIRECTIVE, escaped)
    // In an object literal, this key would set the prototype.
    .replaceAll(/^( +)"__proto__":/gm, '$1["__proto__"]:')
    .replaceAll("\n", `\n${" ".repeat(indent)}`);
}

function escaped(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}
