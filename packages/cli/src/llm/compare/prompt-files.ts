import { readdir, stat } from "node:fs/promises";
import { extname, join } from "node:path";
import { demandExactJson, isDeeper, isDeeperJson, plainLines, tooDeep } from "@plexus/core";
import { readStandardInput, readTextFile } from "../../arguments/read-text.ts";
import { UsageError } from "../../terminal/exit-codes.ts";
import { isPromptField, promptOf, type Prompt } from "./prompt.ts";
import { readTable, type Entry } from "./table-file.ts";

const FORMS = "Save the prompts as .csv, .tsv, .jsonl, .json, .yaml or .txt.";
/** Matches a file that is wrapped in a Markdown code fence, as when copied from a chat. */
const FENCED = /^\s*```\w*(\n.*\n)```\s*$/s;
const RULE = /^---+[ \t]*$/m;

/** The prompts of a file, of a folder with a file for each, or of standard input (`-`). Throws a usage error that names the place. */
export async function readPrompts(path: string): Promise<Prompt[]> {
  const isFolder = (await stat(path).catch(() => undefined))?.isDirectory();
  const entries = await (isFolder ? ofFolder(path) : ofFile(path));
  if (entries.length === 0) throw new UsageError(`${path} has no prompts.`);
  return entries.map((entry) => promptOf(path, entry));
}

async function textOf(path: string): Promise<string> {
  return plainLines(await (path === "-" ? readStandardInput() : readTextFile(path)));
}

async function ofFolder(path: string): Promise<Entry[]> {
  const names = (await readdir(path)).filter((one) =>
    /^(?!\.|readme\.).*\.(txt|md|prompt)$/i.test(one),
  );
  const entries: Entry[] = [];
  for (const place of names.toSorted())
    entries.push({ place, value: (await textOf(join(path, place))).trim() });
  return entries;
}

async function ofFile(path: string): Promise<Entry[]> {
  const kind = extname(path).slice(1).toLowerCase();
  if (/^(xls.?|ods|numbers|docx?|rtf|pdf|gz|zip|parquet|[cm]?[jt]s)$/.test(kind))
    throw new UsageError(`${path} cannot be read. ${FORMS}`);
  const saved = await textOf(path);
  const text = kind === "md" ? saved : saved.replace(FENCED, "$1");
  if (text.trim() === "") return [];
  if (/^ya?ml$/.test(kind)) return ofYaml(path, text);
  if (kind.includes("json") || /^\s*(\{\s*"|\[\s*["{])/.test(text))
    return ofJson(path, text.replaceAll(/(?<=^|\n)[ \t]*\/\/.*/g, ""));
  const isTable = kind === "csv" || kind === "tsv";
  // Spreadsheets save tab-separated tables as .txt.
  const first = text.trimStart().split("\n", 1)[0]!;
  if (
    isTable ||
    first
      .replaceAll('"', "")
      .split(/[\t;]|,(?! )/)
      .some(isPromptField)
  ) {
    const rows = readTable(path, text, isPromptField);
    if (rows) return rows;
    throw new UsageError(
      `${path} has no column called prompt. Begin it with a line such as: prompt,expected`,
    );
  }
  const inBlocks = kind === "md" || RULE.test(text);
  const pieces = text.split(inBlocks ? RULE : "\n").map((one) => one.trim());
  return numbered(inBlocks ? "part" : "line", pieces).filter(({ value }) => value !== "");
}

function ofJson(path: string, text: string): Entry[] {
  const parse = (json: string, place: string): unknown => {
    if (isDeeperJson(json)) throw new UsageError(tooDeep(path + place).message);
    try {
      const value: unknown = JSON.parse(json);
      demandExactJson(json);
      return value;
    } catch (error) {
      throw new UsageError(`${path}${place} cannot be read as JSON: ${(error as Error).message}`);
    }
  };
  const inLines = /^\s*["{][^\n]*["}][ \t]*\n\s*[^\s}\],]/.test(text);
  if (!inLines) return listed(path, parse(text, ""));
  return numbered("line", text.split("\n"))
    .filter(({ value }) => value.trim() !== "")
    .map(({ place, value }) => ({ place, value: parse(value, `, ${place}`) }));
}

async function ofYaml(path: string, text: string): Promise<Entry[]> {
  const { parseAllDocuments } = await import("yaml");
  const deep = new UsageError(tooDeep(path).message);
  try {
    // Keep all values as strings, so that 007 and 1.10 are expected exactly as written.
    return parseAllDocuments(text, { schema: "failsafe", merge: true }).flatMap((document) => {
      if (document.errors[0]) throw document.errors[0];
      const value: unknown = document.toJS() || [];
      if (isDeeper(value)) throw deep;
      return listed(path, value);
    });
  } catch (error) {
    if (error instanceof UsageError) throw error;
    const { message } = error as Error;
    if (message.startsWith("Maximum call stack")) throw deep; // the library has no limit of its own
    throw new UsageError(`${path} cannot be read as YAML: ${message}`);
  }
}

/** Extracts the entries from a list, a single prompt, or an object with one list, whose other fields apply to every entry. */
function listed(path: string, value: unknown): Entry[] {
  if (Array.isArray(value)) return numbered("entry", value);
  const fields = typeof value === "object" ? Object.entries(value ?? {}) : [];
  const lists = fields.filter(([, one]) => Array.isArray(one));
  if (
    lists.length === 0 ||
    fields.some(([name]) => /^(prompt|question|input|messages)$/i.test(name))
  )
    return numbered("entry", [value]);
  if (lists.length > 1)
    throw new UsageError(
      `${path} has several lists: ${lists.map(([name]) => name).join(", ")}. Keep only that of the prompts.`,
    );
  const common = Object.fromEntries(fields.filter((one) => one !== lists[0]));
  const own = (lists[0]![1] as unknown[]).map((one) =>
    typeof one === "object" ? one : { prompt: one },
  );
  const completed = (one: object | null) => ({ ...common, ...one });
  return numbered("entry", own.map(completed));
}

function numbered<T>(word: string, values: readonly T[]): { place: string; value: T }[] {
  return values.map((value, at) => ({ place: `${word} ${at + 1}`, value }));
}
