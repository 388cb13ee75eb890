/** Characters that a terminal obeys, that end a line for some readers, or that reorder a line. */
const CONTROLS = /[\p{Cc}\u2028\u2029\p{Bidi_Control}]/gu;

/** Writes each control character as `\uXXXX`. Compact JSON keeps its value. */
export function withoutControls(line: string): string {
  return line.replaceAll(
    CONTROLS,
    (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}
