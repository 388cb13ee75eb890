import { indexesOf } from "../execution/branch.ts";
import { isAnswer, JOINED, followsAnswer } from "../execution/calls.ts";
import { hasPlaceOnly, type EffectOrigin, type Entry, type Records } from "../execution/records.ts";

/**
 * The recorded rounds of parallel loops that begin each round with an effect of one name, and end it with plain I/O. If the loops are a
 * pool's workers, the order of these calls is the order of the items. A replay that keeps it is right for pools and independent loops.
 */
export class Rounds {
  /** The rounds that no call has matched yet, latest first. */
  readonly #left: Entry[];
  readonly #all: ReadonlySet<Entry>;
  readonly #records: Records;

  private constructor(rounds: Entry[], records: Records) {
    this.#left = rounds.toSorted((a, b) => b.origin!.round!.number - a.origin!.round!.number);
    this.#all = new Set(rounds);
    this.#records = records;
  }

  /** Returns undefined unless the records of one name come from such loops. */
  static of(named: readonly Entry[], records: Records): Rounds | undefined {
    const rounds = named.filter(({ origin }) => origin!.round);
    const hasIo = rounds.some(({ origin }) => origin!.loose && origin!.woken !== "");
    if (!hasIo && !(records.hasCaught && areOfWorkers(named, records))) return undefined;
    if (rounds.every(({ origin }) => isAnswer(origin!.after))) return undefined; // holding a result would move a question
    // If results start the items, as in a queue, the rounds are loops inside an item.
    const isQueue = named.some(({ origin }) => isStartedByResult(origin!) && !origin!.round);
    const isUndisturbed = named.every(({ origin }) => !origin!.caught && !isAnswer(origin!.after));
    if (isQueue && isUndisturbed && rounds.every(({ origin }) => origin!.resumed === "first"))
      return undefined;
    const beginsWithIo =
      mayAwaitFirst(named, rounds) ||
      named.some(
        ({ origin }) => !origin!.round && (origin!.detached || origin!.branch !== undefined),
      );
    // A loop that ran alone, while the others waited for answers, has recorded no rounds.
    const ids = new Set<string | undefined>(named.map(({ id }) => id));
    if (
      named.some(
        ({ origin }) => !origin!.round && origin!.woken !== JOINED && ids.has(origin!.after),
      )
    )
      return undefined;
    const previous = new Set(rounds.map(({ origin }) => origin!.round!.previous));
    if (beginsWithIo || previous.size < rounds.length) return undefined;
    if ([...previous].some((id) => !records.get(id)?.origin?.parallel)) return undefined; // a branch has only begun after that effect
    // A round with branches of its own may contain a race, whose winner would change if a result were held back.
    const later = new Set(rounds);
    for (const { id, origin } of later) {
      if (origin!.woken === JOINED && !followsAnswer(origin!)) return undefined;
      for (const next of records.after(id)) later.add(next);
    }
    return new Rounds(rounds, records);
  }

  /** The round that has to begin next, if its loop is running. */
  get next(): Entry | undefined {
    while (this.#left.at(-1)?.taken) this.#left.pop();
    const next = this.#left.at(-1);
    return next && this.#records.get(next.origin!.round!.previous)?.taken ? next : undefined;
  }

  /** Whether the effect with this id is the last recorded one of its round. */
  endsRound(id: string): boolean {
    return this.#records.after(id).every((next) => {
      const { woken, loose, detached, branch } = next.origin!;
      return (
        this.#all.has(next) || woken !== undefined || (loose && !detached && branch === undefined)
      );
    });
  }
}

function isStartedByResult(origin: EffectOrigin): boolean {
  return hasPlaceOnly(origin) ? !!origin.item && !origin.loose : !!origin.cause;
}

/** Whether some items may await I/O before their effect. A loop then takes its items in the order of the results, and not of the calls. */
function mayAwaitFirst(named: readonly Entry[], rounds: readonly Entry[]): boolean {
  const uncaught = rounds.flatMap(({ origin }) => (origin!.round!.caught ? [] : origin!));
  const afterIo = uncaught.filter(({ loose }) => loose);
  if (afterIo.length < uncaught.length) return afterIo.length > 0;
  const hasOpenedAtOnce = named.some(({ origin }) => !origin!.round && origin!.woken === JOINED);
  return hasOpenedAtOnce && afterIo.some(({ round }) => round!.late);
}

/** Whether each branch of `Promise.all` has made its calls of the name one after the other. */
function areOfWorkers(named: readonly Entry[], records: Records): boolean {
  const branches = new Set<string | undefined>();
  return named.every(({ origin }) => {
    const branch = indexesOf(origin!.awaitedBy);
    if (branch === undefined) return false;
    if (!origin!.round) return branches.size < branches.add(branch).size;
    return branch === indexesOf(records.get(origin!.round.previous)?.origin?.awaitedBy);
  });
}
