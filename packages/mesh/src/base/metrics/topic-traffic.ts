import { ASSISTANT_PREFIX, GRAPH_STREAMS } from "@plexus/core";
import { Tally, type FigurePeriod } from "./tally.ts";

/** A topic's event count, as sent to other processes. `agent` is the agent that publishes or listens, or else empty. */
export type TopicCount = readonly [topic: string, publishes: boolean, agent: string, count: number];

const MAX_TOPICS = 64;
const RECEIVED = "<"; // precedes the agent in counts of received events; no agent's name has it
/** Prefixes of the internal topics that stream the tokens of runs and conversations. These topics are not counted. */
const OWN = [GRAPH_STREAMS.slice(0, GRAPH_STREAMS.indexOf("*")), ASSISTANT_PREFIX];

/** Counts the events that one connection publishes and receives, by topic name. */
export class TopicTraffic {
  readonly #topics = new Map<string, Map<string, Tally>>();

  published(topic: string, agent = ""): void {
    this.#count(topic, agent);
  }

  received(topic: string, agent = ""): void {
    this.#count(topic, RECEIVED + agent);
  }

  turn(): void {
    for (const parties of this.#topics.values()) for (const tally of parties.values()) tally.turn();
  }

  clear(): void {
    this.#topics.clear();
  }

  report(period: FigurePeriod): TopicCount[] {
    return [...this.#topics].flatMap(([topic, parties]) =>
      [...parties].map(([party, tally]): TopicCount => {
        const publishes = !party.startsWith(RECEIVED);
        return [topic, publishes, publishes ? party : party.slice(1), tally.over(period)[0]];
      }),
    );
  }

  #count(topic: string, party: string): void {
    let parties = this.#topics.get(topic);
    if (parties === undefined) {
      if (this.#topics.size >= MAX_TOPICS || OWN.some((own) => topic.startsWith(own))) return;
      this.#topics.set(topic, (parties = new Map<string, Tally>()));
    }
    let tally = parties.get(party);
    if (tally === undefined) parties.set(party, (tally = new Tally()));
    tally.add(undefined, false, 0);
  }
}
