// Parses the numbers and JSON that a person has typed. Ambiguous or lossy input is refused.

/** Maximum nesting depth of JSON, the same as the gateway's limit. */
const MAX_NESTING = 64;
const NUMBER = /^[+-]?(\d+(?:[.,]\d*)?|[.,]\d+)(e[+-]?\d+)?$/i;
const LIKE_THOUSANDS = /^[+-]?[1-9]\d{0,2}[.,]\d{3}$/;
const TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]|-?\d[\d.e+-]*/gi;

/** The constraints on a number, as JSON Schema keywords. */
interface Wanted {
  readonly type?: unknown;
  readonly minimum?: number | undefined;
  readonly maximum?: number | undefined;
}

/** Parses a number with a decimal point or comma. Returns undefined for empty text. Throws an error that says what to write instead. */
export function readNumber(typed: string, wanted: Wanted, locale?: string): number | undefined {
  const { type, minimum = -Infinity, maximum = Infinity } = wanted;
  const text = typed.normalize("NFKC").trim().replace("\u2212", "-");
  if (text === "") return undefined;
  const decimal = text.replace(",", ".");
  const value = Number(decimal);
  if (!NUMBER.test(text) || !Number.isFinite(value)) {
    const example = type === "integer" ? "1250" : "1250 or 12.5";
    throw new Error(`Write a number without separators of thousands, such as ${example}.`);
  }
  // The separator could mark thousands. Accept only a point with no trailing 0, as in 3.142, and only in a decimal-point locale.
  if (LIKE_THOUSANDS.test(text) && (/,|0$/.test(text) || (0.5).toLocaleString(locale) === "0,5")) {
    const fraction = text.endsWith("0") ? value : `${decimal}0`;
    throw new Error(
      `${text} can be read in two ways. Write ${text.replace(/[.,]/, "")} or ${fraction}.`,
    );
  }
  if (Math.abs(value) > Number.MAX_SAFE_INTEGER && !/e/i.test(text)) throw rounded(text);
  if (type === "integer" && !Number.isInteger(value)) throw new Error("Write a whole number.");
  if (value < minimum) throw new Error(`Write ${minimum} or more.`);
  if (value > maximum) throw new Error(`Write ${maximum} or less.`);
  return value;
}

/** Parses JSON. Returns undefined for empty text. Throws an error that says what is wrong. */
export function readJson(text: string): unknown {
  if (text.trim() === "") return undefined;
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (cause) {
    throw new Error(`This is not JSON; a text needs "quotes". ${(cause as Error).message}`, {
      cause,
    });
  }
  let depth = 0;
  for (const [token] of text.matchAll(TOKENS)) {
    if (token.startsWith('"')) continue;
    if (token === "]" || token === "}") depth--;
    else if (token === "[" || token === "{") depth++;
    else if (
      /^-?\d+$/.test(token) ? !Number.isSafeInteger(Number(token)) : !Number.isFinite(Number(token))
    )
      throw rounded(token, ' Write it as a text, in "quotes".');
    if (depth > MAX_NESTING)
      throw new Error(`This is nested more than ${MAX_NESTING} levels deep.`);
  }
  return value;
}

function rounded(digits: string, advice = ""): Error {
  return new Error(`${digits.slice(0, 40)} is too large to be kept exactly as a number.${advice}`);
}
