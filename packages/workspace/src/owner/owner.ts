import {
  MeshError,
  clashesOf,
  assertCommit,
  assertStrategy,
  filesOf,
  findFile,
  isMeshError,
  decideCommit,
  rebasedRequest,
  renewConflict,
  resolveConflict,
  staleOf,
  type Clash,
  type CommitAnswer,
  type CommitNote,
  type CommitRequest,
  type Committed,
  type Decision,
  type Evidence,
  type FileState,
  type OpenConflict,
  type Side,
  type Stale,
  type Verdict,
  type WorkspaceState,
} from "@plexus/core";
import { claimContents } from "./claim.ts";
import { winnerOf } from "./vote.ts";
import { mergeLines, textOf } from "../base/text-merge.ts";
import { WorkspaceJournal, changeIn } from "../journal/journal.ts";
import type { CommandContext, WorkspaceHandlers } from "../base/mesh-port.ts";
import type { WorkspaceServices } from "../base/services.ts";

type Content = Omit<Side, "version">;

const MAX_NOTES = 16; // commits that a conflict lists per path
const MAX_ALL_NOTES = 512; // commits that a conflict lists for all paths together
const MAX_WORDS = 200; // characters of a commit message that a conflict quotes
const MAX_WALK = 10_000; // how many commits of a file a base version may lag behind
const PAGE = 256 * 1024; // bytes per page of a listing, exceeded by at most one bucket
const FILE = 160; // bytes per file in a listing, without its path

/** The command handlers of a workspace's owner. The commands of one workspace execute one at a time. */
export function workspaceHandlers(services: WorkspaceServices): WorkspaceHandlers {
  const journals = new Map<string, WorkspaceJournal>();
  const journalOf = (workspace: string): WorkspaceJournal => {
    return journals.getOrInsertComputed(workspace, () => new WorkspaceJournal(services, workspace));
  };
  const clash = (state: WorkspaceState, request: CommitRequest, key: string): Promise<Clash[]> =>
    findClashes(services, journalOf(key), state, request);

  /** Resolves a conflict. If later commits have changed its paths, records the conflict again with those changes instead. */
  const decide = async (
    context: CommandContext,
    conflict: OpenConflict,
    by: string,
    decisions: readonly Decision[],
  ): Promise<CommitAnswer> => {
    const { state, version, key } = context;
    const since = await clash(state, rebasedRequest(conflict), key);
    const verdict =
      since.length === 0
        ? resolveConflict(state, conflict, by, decisions, version)
        : renewConflict(conflict, await clash(state, conflict.request, key), version);
    return carryOut(services, context, verdict);
  };

  /** Counts the ballots of a vote. */
  const count = async (context: CommandContext, conflict: OpenConflict): Promise<CommitAnswer> => {
    const contested = conflict.clashes.filter(isVote);
    const winner = await winnerOf(services.mesh, context.key, conflict, contested);
    const decided = (outcome: Decision["winner"]): Promise<CommitAnswer> => {
      const decisions = contested.map(({ path }) => ({ path, winner: outcome }));
      return decide(context, conflict, "vote", decisions);
    };
    try {
      return await decided(winner);
    } catch (error) {
      if (!isMeshError(error, "INVALID_INPUT")) throw error;
      return decided("theirs"); // the commit is no longer valid
    }
  };

  return {
    commit: async (request, context) => {
      const { state, version, key } = context;
      if (request.id !== context.id) {
        throw new MeshError("INVALID_INPUT", "The id of a commit is that of its command.");
      }
      if (request.resolve) assertStrategy(request.resolve);
      assertCommit(state, request);
      const clashes = await clash(state, request, key);
      return carryOut(services, context, decideCommit(state, request, version, clashes));
    },
    resolve: ({ id, by, decisions, seen }, context) => {
      const conflict = requireOpenConflict(context.state, id);
      if (!hasSeen(conflict, seen)) return stillOpen(context, conflict);
      return decide(context, conflict, by, decisions);
    },
    ballot: ({ id, by, ranking, seen }, context) => {
      const before = requireOpenConflict(context.state, id);
      const voters = votersOf(before);
      if (!hasSeen(before, seen)) return stillOpen(context, before);
      context.emit("ballot_cast", { id, by, ranking, at: context.version });
      const conflict = requireOpenConflict(context.state, id);
      if (conflict.ballots.length < voters) return stillOpen(context, conflict);
      return count(context, conflict);
    },
    tally: ({ id, by }, context) => {
      const conflict = requireOpenConflict(context.state, id);
      votersOf(conflict);
      if (conflict.ballots.length > 0) return count(context, conflict);
      const { otherwise = "reject" } = conflict.clashes.find(isVote)!.strategy;
      if (otherwise === "escalate" || otherwise === "semantic") {
        return stillOpen(context, conflict);
      }
      const winner: Decision["winner"] = otherwise === "lastWriterWins" ? "ours" : "theirs";
      const decisions = conflict.clashes.filter(isVote).map((one) => ({
        path: one.path,
        winner: otherwise === "merge" && one.merged ? ("merged" as const) : winner,
      }));
      return decide(context, conflict, by, decisions);
    },
    stat: (paths, { state, version }) => ({
      head: state.head,
      at: state.at,
      sequence: version,
      files: paths.flatMap((path) => findFile(state.files, path) ?? []),
      rules: state.rules,
    }),
    list: ({ bucket }, { state }) => {
      const files: FileState[] = [];
      let [next, bytes] = [bucket, 0];
      while (next < state.files.length && bytes < PAGE) {
        const own = [...filesOf([state.files[next++]!], true)];
        for (const { path } of own) bytes += FILE + Buffer.byteLength(path);
        files.push(...own);
      }
      const more = next < state.files.length ? { next } : {};
      return { head: state.head, files, ...more };
    },
    conflicts: (_input, { state }) => Object.keys(state.conflicts),
    conflict: (id, { state }) => state.conflicts[id],
    strategies: (input, context) => {
      for (const rule of input.rules) assertStrategy(rule);
      context.emit("strategies_set", { ...input, at: context.version });
    },
  };
}

/** Finds the paths on which a commit conflicts. The cost depends only on the number of commits that its author has not seen. */
async function findClashes(
  services: WorkspaceServices,
  journal: WorkspaceJournal,
  state: WorkspaceState,
  request: CommitRequest,
): Promise<Clash[]> {
  const stale = staleOf(state, request);
  if (stale.length === 0) return [];
  const parents = new Set(request.parents);
  const notes = Math.min(MAX_NOTES, Math.max(1, Math.floor(MAX_ALL_NOTES / stale.length)));
  const evidence = new Map<string, Evidence>();
  await Promise.all(
    stale.map(async (one) => {
      evidence.set(one.path, await findEvidence(services, journal, one, parents, notes));
    }),
  );
  return clashesOf(stale, evidence);
}

async function findEvidence(
  services: WorkspaceServices,
  journal: WorkspaceJournal,
  stale: Stale,
  parents: ReadonlySet<number>,
  notes: number,
): Promise<Evidence> {
  const { path, base, current } = stale;
  const commits: CommitNote[] = [];
  let unseen = 0;
  let side: Side & { at: number } = current;
  for (let steps = 0; side.version > base; steps++) {
    if (steps >= MAX_WALK) {
      const text = `${path} has changed more than ${MAX_WALK} times since version ${base}. Read it again.`;
      throw new MeshError("CONFLICT", text, { retryable: false });
    }
    // Each commit points to the file's previous commit.
    const commit = await journal.commit(side.version, side.at);
    if (!parents.has(commit.version) && unseen++ < notes) commits.push(noteOf(commit));
    side = changeIn(commit, path).before;
  }
  const { at: _, ...found } = side;
  const { version, size, hash } = found;
  const known: Evidence = {
    base: { version, size, ...(hash === undefined ? {} : { hash }) },
    commits,
    ...(unseen > commits.length ? { more: unseen - commits.length } : {}),
  };
  const merged = commits.length > 0 ? await merge(services, stale, known.base) : undefined;
  return merged === undefined ? known : { ...known, merged };
}

/** The line-based merge, if the strategy asks for it and both sides are texts. */
async function merge(
  services: WorkspaceServices,
  { role, strategy, current, ours }: Stale,
  base: Side,
): Promise<Content | undefined> {
  const names = new Set([strategy.strategy, strategy.otherwise]);
  if (role === "read" || !(names.has("merge") || names.has("vote"))) return undefined;
  if (current.hash === ours.hash) return ours;
  if (current.hash === undefined || ours.hash === undefined) return undefined;
  const texts = await Promise.all(
    [base, ours, current].map(async ({ hash, size }) =>
      hash === undefined ? "" : textOf(await services.get({ hash, size })),
    ),
  );
  const [old, own, other] = texts;
  if (old === undefined || own === undefined || other === undefined) return undefined;
  const text = mergeLines(old, own, other);
  return text === undefined ? undefined : services.put(Buffer.from(text));
}

async function carryOut(
  services: WorkspaceServices,
  context: CommandContext,
  { outcome, events }: Verdict,
): Promise<CommitAnswer> {
  await claimContents(services, context, events);
  const answer: CommitAnswer = { outcome, version: context.state.head };
  for (const [name, data] of events) {
    context.emit(name, data);
    if (name === "conflict_detected") answer.conflict = data;
    else if (name === "conflict_resolved") answer.resolved = data;
    else answer.version = data.version;
  }
  return answer;
}

function requireOpenConflict({ conflicts }: WorkspaceState, id: string): OpenConflict {
  if (Object.hasOwn(conflicts, id)) return conflicts[id]!;
  throw new MeshError("NO_FILE", `No conflict ${id} is open.`);
}

/** Whether the caller has seen the other side's current version of every path in the conflict. */
function hasSeen({ clashes }: OpenConflict, seen: Readonly<Record<string, number>>): boolean {
  return clashes.every(({ path, theirs }) => seen[path] === theirs.version);
}

function isVote({ strategy }: Clash): boolean {
  return strategy.strategy === "vote";
}

function votersOf({ id, clashes }: OpenConflict): number {
  const voters = clashes.find(isVote)?.strategy.voters;
  if (voters !== undefined) return voters;
  throw new MeshError("INVALID_INPUT", `Conflict ${id} is not decided by a vote.`);
}

function stillOpen({ state, version }: CommandContext, conflict: OpenConflict): CommitAnswer {
  const { id, request, clashes } = conflict;
  const found = { id, request, clashes, open: true, at: version };
  return { outcome: "open", version: state.head, conflict: found };
}

function noteOf({ version, id, by, message, intent }: Committed): CommitNote {
  const note = { version, id, by, message: message.slice(0, MAX_WORDS) };
  return intent === undefined ? note : { ...note, intent: intent.slice(0, MAX_WORDS) };
}
