import { z } from "zod";

/** Every way to decide between two versions of a file. */
export const STRATEGIES = [
  "reject",
  "lastWriterWins",
  "merge",
  "semantic",
  "vote",
  "escalate",
] as const;

export type StrategyName = (typeof STRATEGIES)[number];

const Count = z.number().int().nonnegative();
/** SHA-256 of the content, base64url. */
const Hash = z.string().regex(/^[A-Za-z0-9_-]{43}$/);
const Name = z.string().min(1).max(256);
const Path = z.string().min(1).max(1_024);

/** The content of a path at some version of the workspace. Without a hash, the file does not exist. */
export const Side = z.object({ version: Count, hash: Hash.optional(), size: Count });
export type Side = z.output<typeof Side>;

/** The current content of a path, and the commit that last changed it. */
export const FileState = Side.extend({
  path: Path,
  /** The journal sequence that precedes the file's last commit: the workspace's next record after it is that commit. */
  at: Count,
  by: Name,
});
export type FileState = z.output<typeof FileState>;

export const Strategy = z.object({
  strategy: z.enum(STRATEGIES),
  /** The fallback strategy for conflicts that `strategy` cannot decide. Default: reject. */
  otherwise: z.enum(STRATEGIES).optional(),
  /** For a vote: the number of ballots that decide it. `method` says how they are counted. */
  voters: z.number().int().min(1).max(100).optional(),
  method: z.enum(["borda", "rankedChoice"]).optional(),
});
export type Strategy = z.output<typeof Strategy>;

/** Assigns a strategy to the paths that match a glob. The first matching rule applies. */
export const StrategyRule = Strategy.extend({ paths: z.string().min(1).max(1_024) });
export type StrategyRule = z.output<typeof StrategyRule>;

/** One path that a commit writes; without a hash it is removed. */
export const Write = z.object({
  path: Path,
  /** The version of the workspace, or of the file, at which the writer read this path. */
  base: Count,
  hash: Hash.optional(),
  size: Count,
});
export type Write = z.output<typeof Write>;

/** One path that a commit depends on without writing it. */
export const Read = z.object({ path: Path, base: Count });
export type Read = z.output<typeof Read>;

/** The most paths that one commit may read or write, and the most conflicts that may be open. */
export const MAX_PATHS = 5_000;
export const MAX_OPEN = 1_000;

/** A commit that an agent proposes: its writes, and the versions that it has read. */
export const CommitRequest = z.object({
  id: Name,
  by: Name,
  message: z.string().max(4_096),
  intent: z.string().max(4_096).optional(),
  writes: z.array(Write).max(MAX_PATHS),
  reads: z.array(Read).max(MAX_PATHS),
  /** The versions of commits that the writer has taken into account, although its bases are older. */
  parents: z.array(Count).max(1_000),
  resolve: Strategy.optional(),
});
export type CommitRequest = z.output<typeof CommitRequest>;

/** A short description of a commit. */
export const CommitNote = z.object({
  version: Count,
  id: Name,
  by: Name,
  message: z.string(),
  intent: z.string().optional(),
});
export type CommitNote = z.output<typeof CommitNote>;

const CONFLICT_KINDS = [
  "write/write",
  "write/delete",
  "delete/write",
  "add/add",
  "read/write",
] as const;

/** One path on which a commit conflicts with commits that its writer has not seen. */
export const Clash = z.object({
  path: Path,
  kind: z.enum(CONFLICT_KINDS),
  strategy: Strategy,
  base: Side,
  /** The current content, and the commits that the writer had not seen, newest first. `more` counts those omitted. */
  theirs: Side.extend({ commits: z.array(CommitNote), more: Count.optional() }),
  /** The content that the commit would write. For a path that it only read, the content that it read. */
  ours: Side.omit({ version: true }),
  /** The result of the line-based three-way merge, if one was tried and is clean. */
  merged: Side.omit({ version: true }).optional(),
});
export type Clash = z.output<typeof Clash>;

const WINNERS = ["ours", "theirs", "merged"] as const;

/** The resolution of one conflicting path. */
export const Decision = z.object({
  path: Path,
  winner: z.enum(WINNERS),
  /** The hash of the merged content, if the decider supplies it. */
  hash: Hash.optional(),
  size: Count.optional(),
});
export type Decision = z.output<typeof Decision>;

export const Ballot = z.object({ by: Name, ranking: z.array(z.enum(WINNERS)).min(1).max(3) });
export type Ballot = z.output<typeof Ballot>;

/** A commit that waits until its conflict is decided. */
export const OpenConflict = z.object({
  id: Name,
  request: CommitRequest,
  clashes: z.array(Clash),
  ballots: z.array(Ballot),
});
export type OpenConflict = z.output<typeof OpenConflict>;

/** One file change of a commit: the new content, the version that the writer saw, and the previous content. */
const Change = z.object({
  path: Path,
  hash: Hash.optional(),
  size: Count,
  base: Count,
  before: Side.extend({ at: Count }),
});

export const Committed = z.object({
  version: Count,
  id: Name,
  by: Name,
  message: z.string(),
  intent: z.string().optional(),
  parents: z.array(Count),
  reads: z.array(Read),
  changes: z.array(Change),
  /** The sequence of the journal record that precedes this commit's record. */
  at: Count,
  /** The journal sequence that precedes the previous commit's record. It links the commits into a chain. */
  previous: Count,
  /** The id of the conflict whose resolution produced this commit. */
  conflict: Name.optional(),
});
export type Committed = z.output<typeof Committed>;

export const ConflictDetected = z.object({
  id: Name,
  request: CommitRequest,
  clashes: z.array(Clash),
  /** For a rejected commit: the number of conflicting paths that are omitted. `request` also holds only the listed paths. */
  more: Count.optional(),
  /** True if the conflict waits for agents or a person. Otherwise it is resolved in the same record. */
  open: z.boolean(),
  /** The sequence of the journal record that precedes this conflict's record. */
  at: Count,
});
export type ConflictDetected = z.output<typeof ConflictDetected>;

export const ConflictResolved = z.object({
  id: Name,
  commit: Name,
  /** The agent, person or strategy that resolved the conflict. */
  by: Name,
  outcome: z.enum(["committed", "rejected"]),
  /** For each path: the strategy that decided, the winner, and the resulting content. */
  decisions: z.array(
    z.object({
      path: Path,
      strategy: z.enum(STRATEGIES),
      winner: z.enum(WINNERS),
      hash: Hash.optional(),
      size: Count,
    }),
  ),
  ballots: z.array(Ballot).optional(),
  version: Count.optional(),
  /** The sequence of the journal record that precedes this resolution's record. */
  at: Count,
});
export type ConflictResolved = z.output<typeof ConflictResolved>;

export const WorkspaceState = z.object({
  /** How many commits there are: the version of the workspace. */
  head: Count,
  /** The sequence of the journal record before the last commit. */
  at: Count,
  /** The paths that the latest commit changed, for as long as the journal sequence of that commit's record is not known. */
  fresh: z.array(Path),
  files: z.array(z.array(FileState)),
  conflicts: z.record(z.string(), OpenConflict),
  rules: z.array(StrategyRule),
});
export type WorkspaceState = z.output<typeof WorkspaceState>;
