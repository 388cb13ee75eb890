// Generates the API reports for reviewers: signatures without docstrings, so that a diff shows only changes to the API.
import { codeOf, fenced, formatted } from "./code.ts";
import { isInternal, parseDocstring } from "./docstring.ts";
import { withoutComments } from "./signature.ts";
import { type Declared, type Entry, type Exported } from "./surface.ts";

function signatures(declared: Declared): string {
  const lines = declared.signatures.map((signature) =>
    codeOf({ ...signature, code: withoutComments(signature.code) }, ({ comment, code }) => {
      const tag = isInternal(parseDocstring(comment)) ? "// internal\n" : "";
      return tag + withoutComments(code);
    }),
  );
  return lines.join("\n").replaceAll(/\n\s*\n/g, "\n");
}

function exported({ name, declared }: Exported): string {
  return (name === declared.name ? "" : `// exported as ${name}\n`) + signatures(declared);
}

async function section(title: string, declarations: readonly string[]): Promise<string[]> {
  if (declarations.length === 0) return [];
  const code = await formatted(declarations.join("\n\n"));
  return [`## ${title} (${declarations.length})`, fenced(code)];
}

/** The report of one entry point. */
export async function reportOf(entry: Entry): Promise<string> {
  const names = entry.exports;
  const sections = await Promise.all([
    section("Values", names.filter(({ isValue }) => isValue).map(exported)),
    section("Types", names.filter(({ isValue }) => !isValue).map(exported)),
    section("Named by these, but not exported", entry.unexported.map(signatures)),
  ]);
  const head = [`# Surface of \`${entry.specifier}\``, "`npm run api` writes this file."];
  return `${[...head, ...sections.flat()].join("\n\n")}\n`;
}
