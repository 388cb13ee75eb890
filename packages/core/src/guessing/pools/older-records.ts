import { JOINED } from "../execution/calls.ts";
import { hasPlaceOnly, type EffectOrigin, type Entry, type Records } from "../execution/records.ts";

/**
 * Derives, in memory, what releases before 0.5.0 did not store about a pool's calls. Without it, a loop or a retry inside an item would
 * look like an item that has changed its place.
 * @param named the records of the name with which the pool's items begin
 */
export function completeOlderRecords(named: readonly Entry[], records: Records): void {
  if (!named.some(({ origin }) => hasPlaceOnly(origin))) return;
  const inOrder = named.toSorted((a, b) => (a.origin!.use ?? 0) - (b.origin!.use ?? 0));
  const older = inOrder.filter(({ origin }) => hasPlaceOnly(origin));
  const previous = previousCalls(named, records);
  const opening = new Set(older.filter((one) => opensWith(one.origin!, inOrder[0]!.origin!)));
  let items = hasPlaceOnly(inOrder[0]!.origin) ? 0 : 1;
  let round = -older.length; // these rounds come before those with stored numbers
  for (const entry of older) {
    const origin = entry.origin!;
    const before = previous.get(entry);
    const failed = entry.lead?.caught || !before?.result ? before?.id : undefined;
    const isRetry = origin.loose && failed !== undefined && origin.after === failed;
    const isQueued =
      origin.after === undefined ||
      (origin.woken === JOINED && records.get(origin.after)?.origin?.item !== undefined);
    entry.origin = {
      ...origin,
      ...(opening.size > 1 && opening.has(entry) && { batch: opening.size }),
      ...(isQueued && { item: items++ }),
      ...(before && {
        round: { number: round++, previous: before.id, ms: 0, ...(isRetry && { caught: true }) },
      }),
      ...(before && origin.loose && { detached: true, resumed: "first" }),
      ...(isRetry && { retry: true, caught: failed, afterFailure: failed }),
    };
  }
}

/** Whether a library has made a call at the place of the first one, before any result had arrived. */
function opensWith({ loose, after, nth, use, lead }: EffectOrigin, first: EffectOrigin): boolean {
  const isEarly =
    !use || (lead !== undefined && !lead.caught && lead.rank <= (first.rank ?? Infinity));
  return loose === true && after === first.after && nth === use && isEarly;
}

/** Maps each record to the latest of `named` that its branch had awaited. */
function previousCalls(named: readonly Entry[], records: Records): Map<Entry, Entry> {
  const own = new Set(named);
  const previous = new Map<Entry, Entry>();
  for (const from of named) {
    const path = new Set(records.after(from.id).filter(({ origin }) => origin!.woken !== JOINED));
    for (const entry of path) {
      if (own.has(entry)) previous.set(entry, from);
      else for (const next of records.after(entry.id)) path.add(next);
    }
  }
  return previous;
}
