import { referenceOf } from "./reference.ts";
import { reportOf } from "./report.ts";
import type { Entry } from "./surface.ts";

/** The folders that hold only generated files, from the root of the repository. */
export const GENERATED = { reports: "packages/bundle/api", reference: "docs/reference/api" };

/** The reports and the pages of the reference, by their paths from the root of the repository. */
export async function generatedFiles(entries: readonly Entry[]): Promise<Map<string, string>> {
  const files = new Map<string, string>();
  for (const entry of entries)
    files.set(`${GENERATED.reports}/${entry.file}.md`, await reportOf(entry));
  for (const [name, text] of await referenceOf(entries))
    files.set(`${GENERATED.reference}/${name}`, text);
  return files;
}
