import { sleep, type Topic } from "@plexus/core";
import type { Station } from "./station.ts";

/** The mean pause between two looks at the topic. It varies, so that standbys rarely look at once. */
const ROUND_MS = 500;
/** A standby takes the writing over if the writer has not stored a round within so many looks. */
const PATIENT_LOOKS = 8;

/** The events that are stored together. It takes events until the first look at the topic. */
interface Round {
  /** The number after that of its last event. */
  end: number;
  /** Resolves to the number of stored events, once this process is to store the round's others. */
  readonly stored: Promise<number>;
}

/**
 * Stores the events of a subject that standbys publish too. One of them writes, and the others
 * watch its progress, because a cluster takes a batch with duplicates one event at a time. Two
 * that wrote the same events would fall ever further behind.
 */
export function sharedStore(
  station: Station,
  topic: Topic,
  where: Readonly<Record<string, string | number>>,
): (event: { number: number }, id: string) => Promise<void> {
  const { mesh } = station;
  let open: Round | undefined;
  let previous = Promise.resolve();
  /** The number of events that this process has seen in the topic, or has written. */
  let known = 0;
  let isWriter = true;

  async function turnOf(before: Promise<void>): Promise<number> {
    await before;
    const round = open!;
    for (let looks = 0; !station.isLeaving;) {
      await sleep(ROUND_MS * (0.5 + Math.random()));
      const last = await mesh.topics.last(topic, { where }).catch(() => null);
      if (last === null) continue;
      if (open === round) open = undefined;
      const stored = last === undefined ? 0 : (last.value as { number: number }).number + 1;
      if (stored > known) [known, isWriter] = [stored, false];
      if (stored >= round.end) return stored;
      if (!isWriter && ++looks < PATIENT_LOOKS) continue;
      [known, isWriter] = [round.end, true];
      return stored;
    }
    return Infinity; // a standby or this process's successor stores the rest
  }

  return (event, id) => {
    open ??= { end: 0, stored: turnOf(previous) };
    open.end = event.number + 1;
    previous = open.stored.then((stored) =>
      event.number < stored ? undefined : mesh.publish(topic, event, { id, timeout: "2m" }),
    );
    return previous;
  };
}
