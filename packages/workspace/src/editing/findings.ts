import { jsonDigest, mapConcurrently, normalizePath } from "@plexus/core";
import type { WorkspaceTree } from "../base/files.ts";
import { CONCURRENCY } from "../base/concurrency.ts";
import type { Workspace } from "../client/workspace.ts";
import { clipped, refuse } from "./excerpts.ts";

/** The result of a test run or a review. */
export interface CheckResult {
  readonly passed: boolean;
  readonly text: string;
}

/** Runs a project's tests on a tree of files. */
export type TreeTest = (
  tree: WorkspaceTree,
  signal: AbortSignal,
) => CheckResult | Promise<CheckResult>;

/** A review or a test result to record, with the files that it covers. */
export interface NewFinding extends CheckResult {
  readonly kind: "review" | "test";
  /**
   * The name of the review or test result. It replaces the agent's earlier one of that kind and name. Default: its paths, or `all files`.
   */
  readonly name?: string;
  /** The tree that was reviewed or tested. Get it with `await repo.at()` before the work begins. */
  readonly tree: WorkspaceTree;
  /** The files that the finding covers. Default: all files, so that a new file also makes the finding stale. */
  readonly paths?: readonly string[];
}

/** A review or a test result, and whether it still holds. */
export interface WorkspaceFinding extends CheckResult {
  readonly kind: "review" | "test";
  readonly name: string;
  readonly by: string;
  /** The workspace version that was reviewed or tested. */
  readonly version: number;
  readonly stale: boolean;
  /** The files that have changed since the finding was made. */
  readonly changed: readonly string[];
}

interface Stored extends Omit<WorkspaceFinding, "stale" | "changed"> {
  readonly whole: boolean;
  readonly files: readonly (readonly [path: string, hash: string | null])[];
}

const MAX_TEXT = 16_000;
const MAX_NAME = 200;

/** Stores a review or a test result, together with the hashes of the files that it covers. This makes no commit in the workspace. */
export async function recordFinding(
  repo: Workspace,
  finding: NewFinding,
): Promise<WorkspaceFinding> {
  const { kind, passed, text, tree } = finding;
  if (
    !["review", "test"].includes(kind) ||
    typeof passed !== "boolean" ||
    typeof text !== "string"
  ) {
    refuse('A finding has a kind ("review" or "test"), passed (true or false) and a text.');
  }
  if (typeof tree?.list !== "function")
    refuse("A finding needs the tree that it has looked at: await repo.at().");
  const paths = finding.paths?.map(normalizePath).toSorted();
  const { name = paths?.join(", ") ?? "all files" } = finding;
  const hashes = await hashesOf(tree);
  const stored: Stored = {
    kind,
    name: clipped(name, MAX_NAME),
    by: repo.agent,
    passed,
    text: clipped(text, MAX_TEXT),
    version: tree.version,
    whole: paths === undefined,
    files: paths?.map((path) => [path, hashes.get(path) ?? null]) ?? [...hashes],
  };
  const shelf = findingsWorkspaceOf(repo);
  await shelf.write(`${kind}/${jsonDigest([repo.agent, name])}.json`, JSON.stringify(stored), {
    message: `${kind} of version ${tree.version}: ${passed ? "passed" : "failed"}`,
    base: await shelf.head(),
    resolve: "lastWriterWins",
  });
  return judged(stored, await hashesOf(repo));
}

/**
 * Reads the reviews and test results that all agents have recorded for a workspace, the oldest first. Each is compared with a
 * tree, by default the newest, to tell whether it still holds.
 */
export async function readFindings(
  repo: Workspace,
  tree?: WorkspaceTree,
): Promise<WorkspaceFinding[]> {
  const files = (await findingsWorkspaceOf(repo).list())
    .filter(({ path }) => /^(review|test)\/[\w-]{20,}\.json$/.test(path))
    .toSorted((a, b) => a.version - b.version);
  const now = await hashesOf(tree ?? repo);
  const found: WorkspaceFinding[] = [];
  await mapConcurrently([...files.entries()], CONCURRENCY, async ([i, file]) => {
    found[i] = judged(JSON.parse(Buffer.from(await repo.content(file)).toString()) as Stored, now);
  });
  return found;
}

/** Findings are stored as files of a sibling workspace. So they need no stream or permission, and stay out of checkouts and git. */
function findingsWorkspaceOf(repo: Workspace): Workspace {
  const { name } = repo;
  const short = name.length <= 54 ? name : name.slice(0, 40) + jsonDigest(name).slice(0, 14);
  return repo.sibling(`${short}-findings`);
}

async function hashesOf(tree: Pick<WorkspaceTree, "list">): Promise<Map<string, string>> {
  return new Map((await tree.list()).map(({ path, hash }) => [path, hash]));
}

function judged(
  { whole, files, ...finding }: Stored,
  now: ReadonlyMap<string, string>,
): WorkspaceFinding {
  const seen = new Map(files);
  const paths = new Set([...seen.keys(), ...(whole ? now.keys() : [])]);
  const changed = [...paths].filter((path) => (seen.get(path) ?? undefined) !== now.get(path));
  return { ...finding, stale: changed.length > 0, changed };
}
