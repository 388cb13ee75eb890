import type { Pass } from "./pass.ts";
import type { Retention } from "./policy.ts";
import { isTaskStream } from "./tasks.ts";

/** The kinds whose stores a prune finds in the broker's list of streams. */
const LISTED = ["topics", "journals", "results", "deadLetters"] as const;

interface Page {
  readonly total: number;
  readonly limit: number;
  readonly missing?: readonly string[];
}

/** Finds the policy's streams that a cluster omits from its list, because no leader answers for them. */
export async function unlistedStreams(pass: Pass, policy: Retention) {
  const { link, subjects } = pass.runtime;
  const { mesh } = pass.session;
  const ofKind = async (kind: (typeof LISTED)[number]): Promise<string[]> => {
    if (!link.clustered || policy[kind] === undefined) return [];
    if (kind === "topics") return missing(pass, subjects.skipped("*", "*"));
    if (kind === "journals") return missing(pass, `${mesh}.journal.>`);
    return (await missing(pass, `${mesh}.>`)).filter((name) => isTaskStream(mesh, kind, name));
  };
  const found = await Promise.all(LISTED.map(ofKind));
  return LISTED.flatMap((kind, at) => found[at]!.map((stream) => ({ kind, stream })));
}

async function missing(pass: Pass, subject: string): Promise<string[]> {
  const names: string[] = [];
  for (let offset = 0; ;) {
    const query = { subject, offset };
    const page = await pass.ask(() => pass.js.api<Page>("STREAM.LIST", query));
    names.push(...(page.missing ?? []));
    offset += page.limit;
    if (offset >= page.total || page.limit === 0) return names;
  }
}
