import { extname } from "node:path";

const SCRIPT = /^\.[cm]?[jt]sx?$/;
const C_FAMILY = /^\.(?:[ch](?:c|h|pp|xx)?|mm|cu)$/;
const OTHER = /^\.(?:go|rs|java|kt|scala|cs|fs|swift|dart|zig|hs|ml|ex|exs|erl|rb|php|lua|pyx|m)$/;
/** Matches the part that must stay at the top of a script: the shebang, comments and directives. */
const SCRIPT_HEAD = /^\uFEFF?(?:#!.*)?(?:\s|\/\/.*|\/\*[^]*?\*\/|["']use .*)*/;
const PYTHON_HEAD =
  /^\uFEFF?(?:(?:[^]*\n)?from __future__ import (?:\([^)]*\))?.*\r?\n|#!.*\r?\n)?/;
const TYPES =
  /^(?:import\s(?!\s*["'])|(?:export (?:default )?)?(?:type|interface|declare)\s|export \{\}|[})\]>])/;
const QUIET_PYTHON = "# flake8: noqa\n# pylint: skip-file\n# fmt: off\n";

/**
 * Modifies a source file so that it fails, with `word` in the message, when it is loaded or compiled. Scripts stay syntactically valid, so
 * that a linter or type checker that only reads them does not fail.
 * @returns undefined for a file that holds no code, or none in a known language
 */
export function withTripwire(path: string, text: string, word: string): string | undefined {
  const type = extname(path).toLowerCase();
  if (text.trim() === "") return undefined;
  if (SCRIPT.test(type)) {
    if (/\.d\.[cm]?ts$/.test(path) || (type.includes("ts") && hasOnlyTypes(text))) return undefined;
    const wire = `/* eslint-disable */\n// prettier-ignore\nif (Date.now()) throw new Error("${word}");\n`;
    return text.replace(SCRIPT_HEAD, (head) => head + (/[^\n]$/.test(head) ? "\n" : "") + wire);
  }
  if (type === ".py")
    return text.replace(
      PYTHON_HEAD,
      `$&${QUIET_PYTHON}if __name__:\n    raise SystemExit("${word}")\n`,
    );
  if (C_FAMILY.test(type)) return `${text}\n#error ${word}\n`;
  return OTHER.test(type) ? `${text}\n${word} ) ] }\n` : undefined;
}

export function isCode(path: string, bytes: Uint8Array): boolean {
  return withTripwire(path, Buffer.from(bytes).toString(), "") !== undefined;
}

/** Whether a TypeScript file declares only types, judged by the lines that begin a statement. */
function hasOnlyTypes(text: string): boolean {
  const code = text.replaceAll(/^[ \t]*(?:\/\/.*|\/\*[^]*?(?:\*\/|(?![^])))/gm, "").trim();
  return (
    !/\b(?:const|let|var|function|class|enum)\s+[\w${[]/.test(code) &&
    code.split("\n").every((line) => !/^\S/.test(line) || TYPES.test(line))
  );
}
