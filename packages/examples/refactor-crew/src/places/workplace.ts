import type { Action, ClashedFile, News } from "../plan/action.ts";
import type { Tree } from "../code/tree.ts";

/** The project at one moment. */
export interface Snapshot {
  /** The workspace version. Undefined in a plain folder. */
  readonly version: number | undefined;
  readonly tree: Tree;
}

/** Thrown by an agent to abandon its draft and start over, because another agent changed the draft's inputs. */
export class StartsOver extends Error {}

/** An agent's pending change. Other agents cannot see the change until it is committed. */
export interface Draft {
  /** Returns a file's current text, or undefined if the file is missing. Adds the file to the change's read set. */
  read(path: string): Promise<string | undefined>;
  write(path: string, text: string | null): void;
  /**
   * Calls `told` when another agent changes a file that this draft has read. Never fires in a plain folder.
   * @returns a function that removes the listener
   */
  onUpdate(told: (update: Update) => void): () => void;
}

export interface Update {
  readonly path: string;
  readonly by: string;
  readonly title: string;
  readonly version: number;
}

/** The metadata of one attempt to commit a change. */
export interface Attempt {
  /** The id of the job, which also identifies the job's commit. */
  readonly id: string;
  readonly agent: string;
  readonly title: string;
  /** Whether a conflict is decided by a vote of the other agents, instead of being merged or rejected. */
  readonly vote: boolean;
}

/** A conflict between a change and commits that the change's author had not seen. */
export interface Clash {
  readonly conflict: string;
  readonly files: ClashedFile[];
  readonly strategy: string;
}

/** The outcome of an attempt to commit. */
export interface Landing {
  readonly landed: boolean;
  readonly version: number | undefined;
  /** The conflict, if any: resolved if `landed` is true, otherwise the reason for the rejection. */
  readonly clash: Clash | undefined;
  /** In a plain folder, the other agents' saves that this change overwrote without having read them. */
  readonly unseen: readonly { readonly path: string; readonly by: string }[];
}

/** A change that is part of the project's history. */
export interface Commit {
  readonly version: number;
  readonly agent: string;
  readonly title: string;
  /** The id of the commit's job. Reverts and the initial commit have ids of their own. */
  readonly id: string;
  readonly at: number;
  readonly paths: readonly string[];
}

/** Read access to a workspace's past versions. A plain folder has no history. */
export interface History {
  /** All commits, the oldest first. */
  commits(): Promise<readonly Commit[]>;
  tree(version: number): Promise<Tree>;
  /** The versions of the commits that a vote has replaced. */
  overruled(): Promise<readonly number[]>;
}

export type Candidate = ClashedFile["winner"];

/** A conflicting commit that awaits the other agents' votes, with the changes that the commit would replace. */
export interface Election {
  readonly ours: { readonly by: string; readonly title: string };
  readonly clash: Clash;
}

/** Where agents work on one project: a workspace of the mesh, or a plain folder. */
export interface Workplace {
  readonly agent: string;
  snapshot(): Promise<Snapshot>;
  /** Runs `work` on a draft and commits the draft. In a workspace the commit is atomic. */
  attempt(attempt: Attempt, work: (draft: Draft) => Promise<void>): Promise<Landing>;
  /** Publishes an action to all agents. */
  tell(news: News): Promise<void>;
  /** Yields every action since the run began, in order, once each, until the signal aborts. */
  actions(signal: AbortSignal): AsyncIterable<Action>;
  readonly history: History | undefined;
  /** Exports the project and its history as a git repository. A plain folder needs no export. */
  deliver?(folder: string): Promise<void>;
  /** Registers `decide` to cast this agent's vote on conflicting commits. */
  judge(decide: (election: Election) => Promise<Candidate>): Promise<AsyncDisposable>;
}
