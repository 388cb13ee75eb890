import {
  MeshError,
  assertStrategy,
  deciderOf,
  defined,
  ignoring,
  isMeshError,
  sleep,
  toMs,
  truncate,
  type Clash,
  type CommitAnswer,
  type ConflictDetected,
  type ConflictResolved,
  type Decision,
  type Duration,
  type Side,
  type Strategy,
  type StrategyName,
} from "@plexus/core";
import { textOf } from "../base/text-merge.ts";
import type { WorkspaceTree } from "../base/files.ts";
import type { WorkspaceServices } from "../base/services.ts";

/** The input of a merge function. A text is undefined if the file does not exist on that side. */
export interface MergeInput {
  readonly path: string;
  readonly base: string | undefined;
  readonly ours: string | undefined;
  readonly theirs: string | undefined;
  /** The details of the conflict on this path, including the authors and messages of the other side's commits. */
  readonly clash: Clash;
  /** The message of our commit, with its intent. */
  readonly intent?: string;
  /** The abort signal of our commit. */
  readonly signal?: AbortSignal | undefined;
}

/** A semantic merge, for example by a model. */
export interface SemanticMerge {
  /** Returns a text that preserves the intent of both sides. Throws if that is impossible. */
  merge(this: void, input: MergeInput): string | Promise<string>;
  /** Validates the tree with the merged files, for example by compiling it or running its tests. Default: accept any tree. */
  check?(
    this: void,
    tree: WorkspaceTree,
    about?: { readonly clashes: readonly Clash[]; readonly signal: AbortSignal | undefined },
  ): boolean | Promise<boolean>;
}

/** How conflicts are decided: a strategy by its name, or with its settings. */
export type StrategyOption =
  | StrategyName
  | { readonly strategy: "reject" | "lastWriterWins" | "escalate" }
  | { readonly strategy: "merge"; readonly otherwise?: StrategyName }
  | ({ readonly strategy: "semantic"; readonly otherwise?: StrategyName } & Partial<SemanticMerge>)
  | {
      readonly strategy: "vote";
      /** The number of ballots that decide the vote. */
      readonly voters: number;
      readonly method?: "borda" | "rankedChoice";
      /** How long the commit waits for ballots. After that, the ballots cast so far decide. Default 30 s. */
      readonly timeout?: Duration;
      readonly otherwise?: StrategyName;
    };

/** A conflicting path, with a diff of the changes that other commits have made to it since the base version. */
export interface ExplainedClash extends Clash {
  readonly diff?: string;
}

const VOTE_TIMEOUT = "30s";
const MAX_EXPLAINED = 20; // the number of paths whose diff is included in a rejection
const MAX_DIFF = 16_384; // the maximum length of one diff in a rejection, in characters
const MERGES = 5; // the number of merge attempts, if other commits keep arriving

/** Extracts the part of a strategy that is sent to the owner. Throws `INVALID_INPUT`. */
export function strategyOf(option: StrategyOption): Strategy {
  if (typeof option === "string") return assertStrategy({ strategy: option });
  const { strategy } = option;
  const { otherwise } = option as { otherwise?: StrategyName };
  const { voters, method } = option as { voters?: number; method?: "borda" | "rankedChoice" };
  return assertStrategy({ strategy, ...defined({ otherwise, voters, method }) });
}

/** The operations on a workspace that resolving a conflict needs. */
export interface DecisionSite {
  readonly services: WorkspaceServices;
  readonly agent: string;
  /** Submits a decision for each conflicting path. The conflict stays open if newer commits have changed its paths. */
  resolve(
    conflict: Pick<ConflictDetected, "id" | "clashes">,
    decisions: readonly Decision[],
    by?: string,
  ): Promise<CommitAnswer>;
  tally(id: string): Promise<CommitAnswer>;
  /** Resolves when a conflict is decided. */
  decided(id: string, signal?: AbortSignal): Promise<ConflictResolved>;
  /** Returns a read-only tree of the workspace's newest version, in which these files are replaced. */
  preview(files: ReadonlyMap<string, Omit<Side, "version">>): Promise<WorkspaceTree>;
}

/** Drives an open conflict to its resolution, as its strategy requires: merges it, tallies a vote, or waits for a decision. */
export async function driveConflict(
  site: DecisionSite,
  conflict: ConflictDetected,
  option: StrategyOption | undefined,
  semantic: SemanticMerge | undefined,
  signal: AbortSignal | undefined,
): Promise<ConflictResolved> {
  const { id } = conflict;
  const decider = conflict.clashes.map(deciderOf).find((one) => one !== undefined);
  if (decider === "semantic" && semantic) {
    const resolved = await mergeSemantically(site, conflict, semantic, signal);
    if (resolved) return resolved;
  } else if (decider === "vote") {
    const { timeout = VOTE_TIMEOUT } = (option ?? {}) as { timeout?: Duration };
    const stop = new AbortController();
    const over = sleep(toMs(timeout), stop.signal).then(
      () => site.tally(id).catch(() => undefined), // fails if the conflict has just been decided
      () => undefined,
    );
    try {
      return await site.decided(id, signal);
    } finally {
      stop.abort();
      await over;
    }
  }
  return site.decided(id, signal);
}

/** Resolves a conflict by semantic merge. Returns undefined if it is left to a person, or if another process has decided it. */
async function mergeSemantically(
  site: DecisionSite,
  first: ConflictDetected,
  { merge, check }: SemanticMerge,
  signal: AbortSignal | undefined,
): Promise<ConflictResolved | undefined> {
  let conflict = first;
  const { message, intent } = first.request;
  const ours = { intent: intent ? `${message} (${intent})` : message, signal };
  for (let round = 0; ; round++) {
    // The loop repeats only if other commits have arrived during the merge.
    const mine = conflict.clashes.filter((clash) => deciderOf(clash) === "semantic");
    if (mine.length === 0) return undefined; // another process must decide the newer clashes
    let decisions: Decision[];
    try {
      if (round >= MERGES) throw new Error("others commit faster than it merges");
      decisions = await Promise.all(
        mine.map((clash) => mergeOne(site, clash, (input) => merge({ ...input, ...ours }))),
      );
      if (
        check &&
        !(await check(await site.preview(previewOf(conflict, decisions)), {
          clashes: mine,
          signal,
        }))
      ) {
        throw new Error("the check refuses the merge");
      }
    } catch (error) {
      if (signal?.aborted) return undefined; // the conflict stays open, so that a successor can repeat the commit
      const text = "a merge by meaning has failed or was refused, and is not committed";
      site.services.mesh.log.warn({ err: error, conflict: conflict.id }, text);
      if (mine.some(({ strategy }) => strategy.otherwise === "escalate")) return undefined;
      decisions = mine.map(instead);
    }
    const decide = (about: readonly Decision[]): Promise<CommitAnswer> =>
      site.resolve(conflict, about, "semantic");
    const answer = await decide(decisions)
      .catch((error: unknown) => {
        if (!isMeshError(error, "INVALID_INPUT")) throw error;
        return decide(mine.map(({ path }) => ({ path, winner: "theirs" }))); // the owner rejects the decisions as invalid by now
      })
      .catch(ignoring("NO_FILE")); // another process has decided the conflict, and the journal has the outcome
    if (answer === undefined || answer.resolved) return answer?.resolved;
    conflict = answer.conflict!;
  }
}

/** The fallback decision for a path whose semantic merge has failed. */
function instead({ path, merged, strategy: { otherwise: how } }: Clash): Decision {
  if (how === "lastWriterWins") return { path, winner: "ours" };
  return { path, winner: how === "merge" && merged ? "merged" : "theirs" };
}

async function mergeOne(
  { services }: DecisionSite,
  clash: Clash,
  merge: SemanticMerge["merge"],
): Promise<Decision> {
  const [base, ours, theirs] = await Promise.all(
    [clash.base, clash.ours, clash.theirs].map(async ({ hash, size }) => {
      if (hash === undefined) return undefined;
      const text = textOf(await services.get({ hash, size }));
      if (text === undefined) throw new MeshError("INVALID_INPUT", `${clash.path} is not a text.`);
      return text;
    }),
  );
  const { path } = clash;
  const text = await merge({ path, base, ours, theirs, clash });
  return { path, winner: "merged", ...(await services.put(Buffer.from(text))) };
}

function previewOf(
  { request, clashes }: ConflictDetected,
  decisions: readonly Decision[],
): Map<string, Omit<Side, "version">> {
  const files = new Map<string, Omit<Side, "version">>(
    request.writes.map(({ path, hash, size }) => [
      path,
      hash === undefined ? { size } : { hash, size },
    ]),
  );
  for (const { path, merged } of clashes) if (merged) files.set(path, merged);
  for (const { path, hash, size = 0 } of decisions)
    if (hash !== undefined) files.set(path, { hash, size });
  return files;
}

/** The `CONFLICT` error for a rejected commit, with diffs of the other side's changes. */
export async function conflictError(
  services: WorkspaceServices,
  { id, request, clashes }: ConflictDetected,
): Promise<MeshError> {
  const explained = await Promise.all(
    clashes.map(async (clash, n): Promise<ExplainedClash> => {
      if (n >= MAX_EXPLAINED) return clash;
      const diff = await diffOf(services, clash).catch(() => undefined);
      return diff === undefined ? clash : { ...clash, diff };
    }),
  );
  const { path, kind, theirs } = clashes[0]!;
  const who = theirs.commits[0];
  const others = clashes.length > 1 ? ` and ${clashes.length - 1} more` : "";
  const text = `${request.message || request.id}: ${kind} conflict on ${path}${others}: ${who?.by ?? "another agent"} committed version ${who?.version ?? theirs.version}${who?.message ? ` (${who.message})` : ""} first.`;
  return new MeshError("CONFLICT", text, { details: { conflict: id, clashes: explained } });
}

async function diffOf(services: WorkspaceServices, { path, base, theirs }: Clash): Promise<string> {
  const diff = await services.diff(path, base, theirs);
  return truncate(diff, MAX_DIFF, "…\n");
}
