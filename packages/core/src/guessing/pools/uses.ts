import type { Active } from "../execution/active-effect.ts";
import type { Entry, Records } from "../execution/records.ts";
import { isStrict } from "../execution/strictness.ts";
import { AskingItems } from "./asking-items.ts";
import { ItemStarts } from "./item-starts.ts";
import { Rounds } from "./rounds.ts";
import { SharedPromises } from "./shared-promises.ts";

/** The calls of one effect name within one parent effect. */
export interface Uses {
  readonly recorded: readonly Entry[];
  readonly rounds: Rounds | undefined;
  /** The recorded rounds that no call has matched yet, latest first. */
  readonly unmatched: Entry[];
  readonly starts: ItemStarts;
  /** Resolves when the first calls of the name may use their records. */
  opened?: Promise<void>;
  /** Whether several recorded calls have followed plain I/O at one position. */
  readonly hasGaps: boolean;
  /** Whether two such calls, outside `Promise.all`, were open at the same time. */
  readonly contested: boolean;
  /** Whether a recorded call may have begun its item after plain I/O. */
  readonly hasResumed: boolean;
  /** Whether I/O or a failure, and not a result, has started one of the later recorded items. */
  readonly hasLateStart: boolean;
  /** Those of them that a library has started and that no call has matched yet, latest first. */
  readonly lateStarts: Entry[];
  /** Whether a call was a retry. A replay may skip it, which gives the next item to another worker. */
  readonly hasRetry: boolean;
  /** The `Promise.all` indexes of the calls that have followed plain I/O. */
  readonly branches: Set<string>;
  last?: Active;
  readonly lastOfBranch: Map<string, Active>;
  /** True once several branches have used the name. */
  shared: boolean;
  /** True once a branch has repeated the name after plain I/O. `pooled` is the same for a round that a library has started. */
  loose: boolean;
  pooled: boolean;
  /** True once parallel branches have had the same stack trace, so that its indexes do not name a branch. */
  oneTrace: boolean;
  readonly promises: SharedPromises;
  readonly asking: AskingItems;
  nextRound: number;
}

/** Summarizes the records of one name. `onIo` is called when an item turns out to do plain I/O before its call. */
export function usesOf(recorded: readonly Entry[], records: Records, onIo: () => void): Uses {
  const late = recorded.filter(
    ({ origin: { loose, use, round, batch } = {} }) => loose && use && !round && !batch,
  );
  const isOwnName = recorded.length === 1 && records.inPools.size > 1 && !isStrict();
  const repeats = recorded.flatMap(({ origin }) => (origin!.round ? origin! : []));
  return {
    recorded,
    rounds: Rounds.of(recorded, records),
    unmatched: recorded
      .filter(({ origin }) => origin!.round && !origin!.postponed)
      .toSorted((a, b) => b.origin!.round!.number - a.origin!.round!.number),
    hasResumed: recorded.some(({ origin }) => origin!.resumed),
    hasLateStart: late.length > 0,
    lateStarts: late
      .filter(({ origin }) => !origin!.resumed && !origin!.postponed)
      .toSorted((a, b) => b.origin!.use! - a.origin!.use!),
    hasRetry: recorded.some(({ origin }) => origin!.retry),
    starts: new ItemStarts(recorded, isOwnName, onIo),
    hasGaps: recorded.some(({ origin }) => origin!.gapMs),
    contested: recorded.some(({ origin }) => origin!.ambiguous && !origin!.branch),
    oneTrace: false,
    promises: new SharedPromises(recorded, records),
    asking: new AskingItems(recorded),
    branches: new Set(),
    lastOfBranch: new Map(),
    shared: repeats.length > 0,
    loose: repeats.some(({ loose }) => loose),
    pooled: repeats.some(({ round }) => round!.pooled),
    nextRound: repeats.reduce((next, { round }) => Math.max(next, round!.number + 1), 0),
  };
}
