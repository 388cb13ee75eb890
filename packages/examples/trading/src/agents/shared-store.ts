import { sleep, type Topic } from "@plexus/core";
import type { Station } from "./station.ts";

/** The mean pause between two rounds. It varies, so that standbys rarely write at once. */
const ROUND_MS = 500;

/**
 * Stores the events of a subject that standbys publish too. It works in rounds, and leaves out
 * what a standby has stored, because a cluster takes a batch with duplicates one event at a time.
 */
export function sharedStore(
  station: Station,
  topic: Topic,
  where: Readonly<Record<string, string | number>>,
): (event: { number: number }, id: string) => Promise<void> {
  const { mesh } = station;
  let round: Promise<number> | undefined;
  let previous = Promise.resolve();

  /** Resolves to the number of stored events, once the last round is over and the brokers answer. */
  async function nextRound(): Promise<number> {
    await previous;
    while (!station.isLeaving) {
      await sleep(ROUND_MS * (0.5 + Math.random()));
      const last = await mesh.topics.last(topic, { where }).catch(() => null);
      if (last === null) continue;
      round = undefined;
      return last === undefined ? 0 : (last.value as { number: number }).number + 1;
    }
    return Infinity; // a standby or this process's successor stores the rest
  }

  return (event, id) => {
    round ??= nextRound();
    previous = round.then((stored) =>
      event.number < stored ? undefined : mesh.publish(topic, event, { id, timeout: "2m" }),
    );
    return previous;
  };
}
