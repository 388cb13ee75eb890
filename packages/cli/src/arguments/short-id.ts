import type { Mesh } from "@plexus/mesh";
import { UsageError } from "../terminal/exit-codes.ts";
import { some } from "../terminal/output.ts";
import { isWide } from "../terminal/table.ts";
import { ADMIN, lackOfRight } from "@plexus/core";

/** Matches a generated id: a ULID, or a task's thread id. A ULID begins with its time, so its end distinguishes it from its neighbors. */
const MADE = /^(?:task@)?[0-9A-HJKMNP-TV-Z]{26}$/;
const PART = /^[0-9A-HJKMNP-TV-Z]{4,25}$/;

/** How many characters of an id a list shows at least. */
export const SHORT_ID = 8;

/** Shortens the ids of a list to ends that differ. Names that people have chosen stay whole. */
export function shortIds(ids: readonly string[]): (id: string) => string {
  if (isWide()) return (id) => id;
  const all = [...new Set(ids)];
  let length = SHORT_ID;
  const short = (id: string): string => (MADE.test(id) ? id.slice(-length) : id);
  while (new Set(all.map(short)).size < all.length) length++;
  return short;
}

/**
 * Expands a typed prefix or suffix to the whole id. Text that is a whole id, or that matches no id, is returned unchanged.
 * @param search finds the ids that match
 * @throws UsageError if several ids match
 */
export async function wholeId(
  typed: string,
  search: (matches: (id: string) => boolean) => Promise<string[]>,
): Promise<string> {
  if (!PART.test(typed)) return typed;
  const found = await search(
    (id) => id === typed || (MADE.test(id) && (id.endsWith(typed) || id.startsWith(typed))),
  );
  if (found.length === 0 || found.includes(typed)) return typed;
  if (found.length === 1) return found[0]!;
  throw new UsageError(`${typed} may be any of ${some(found.toSorted())}: write more of the id.`);
}

/** {@link wholeId} of a task or a dead letter. */
export async function wholeTaskId(mesh: Mesh, typed: string): Promise<string> {
  const id = await wholeId(typed, (matches) => mesh.tasks.ids(matches));
  const role = mesh.principal?.role ?? ADMIN.name;
  if (role === ADMIN.name || !PART.test(id)) return id;
  const text = `Task ${id} does not exist, or role "${role}" may not read it.`;
  throw lackOfRight(text, { role, add: ["reads: [<the agent>]"] });
}
