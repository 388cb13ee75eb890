import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const root = join(import.meta.dirname, "..", "..", "..");
const page = readFileSync(join(root, "docs", "guides", "one-case.md"), "utf8");

/** The TypeScript files of the guide "Agents that work on one case", by their names. */
export const FILES = new Map(
  [...page.matchAll(/```ts\n(\/\/ (\S+)\n.*?)```/gs)].map(([, text, name]) => [name!, text!]),
);

/** The guide's tables, and the statements by which an application files and withdraws a claim. */
export const [SCHEMA = "", FILE = "", WITHDRAW = ""] = [...page.matchAll(/```sql\n(.*?)```/gs)].map(
  ([, text]) => text,
);

/** Writes the files into a folder in which their imports resolve. Disposing removes it. */
export function writeProgram(): Disposable & { readonly folder: string } {
  const folder = mkdtempSync(join(root, "test", ".page-"));
  for (const [name, text] of FILES) writeFileSync(join(folder, name), text);
  return { folder, [Symbol.dispose]: () => rmSync(folder, { recursive: true, force: true }) };
}
