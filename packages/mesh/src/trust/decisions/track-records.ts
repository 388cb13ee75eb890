import {
  BoundedMap,
  MeshError,
  canonicalJson,
  oneAtATime,
  quote,
  type DecisionRecord,
} from "@plexus/core";
import { OutcomeReport, marksOf, updateStanding, type Standing } from "@plexus/core/decisions";
import { nowMs } from "../../base/clock.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { recordIn, type BallotBox } from "./ballot-box.ts";
import { keys } from "./keys.ts";

const FRESH_MS = 1_000;
const MAX_TOPICS = 1_024;

/** The reported right answers of each topic. Each report holds the voters' updated scores, and is stored by compare-and-set on the last. */
export class TrackRecords {
  readonly #box: BallotBox;
  readonly #recent = new BoundedMap<string, { untilMs: number; standing: Promise<Standing> }>(
    MAX_TOPICS,
  );
  /** Serializes this process's reports, which would otherwise conflict with each other. */
  readonly #inTurn = oneAtATime();

  constructor(box: BallotBox) {
    this.#box = box;
  }

  /** Returns the cached scores of a topic's voters, which may be up to a second behind other processes' reports. */
  recent(topic: string): Promise<Standing> {
    const known = this.#recent.get(topic);
    if (known && known.untilMs > nowMs()) return known.standing;
    const standing = this.latest(topic).then((last) => last.standing);
    this.#recent.set(topic, { untilMs: nowMs() + FRESH_MS, standing });
    return standing;
  }

  async latest(topic: string): Promise<{ standing: Standing; sequence: number }> {
    const stored = await this.#box.read(keys.report(topic));
    const report = stored && (this.#sound(topic, stored) ?? (await this.history(topic, 1))[0]);
    return { standing: report?.standing ?? [], sequence: stored?.sequence ?? 0 };
  }

  history(topic: string, limit: number): Promise<OutcomeReport[]> {
    return this.#box.newest(keys.report(topic), limit, (stored) => this.#sound(topic, stored));
  }

  report(decision: DecisionRecord, digest: string, answer: unknown): Promise<void> {
    const reported = this.#inTurn(() => this.#append(decision, digest, answer));
    return reported.finally(() => this.#recent.delete(decision.topic));
  }

  async #append(decision: DecisionRecord, motion: string, answer: unknown): Promise<void> {
    const { id, topic } = decision;
    const key = keys.report(topic, motion);
    const marks = marksOf(decision, answer);
    // Omit an answer that is about a person, because the report remains after that person is forgotten.
    const isPersonal = decision.origin["about"] !== undefined;
    const storedAnswer = isPersonal ? null : answer;
    for (;;) {
      const { standing: before, sequence } = await this.latest(topic);
      const standing = updateStanding(before, marks);
      const report = this.#box.sign({
        kind: "report",
        motion,
        id,
        answer: storedAnswer,
        marks,
        standing,
      });
      if (await this.#box.put(key, report, { after: { key: keys.report(topic), sequence } }))
        return;
      const stored = await this.#box.read(key);
      if (stored === undefined) continue; // another decision's report was stored in between
      const { answer: earlier, marks: marked } = this.#sound(topic, stored) ?? {};
      const [was, is] = isPersonal ? [marked, marks] : [earlier, answer];
      if (canonicalJson(was) === canonicalJson(is)) return;
      throw new MeshError(
        "DUPLICATE",
        `The outcome of decision ${quote(id)} is reported already, as ${isPersonal ? "another answer" : quote(earlier)}.`,
      );
    }
  }

  #sound(topic: string, stored: StoredMessage): OutcomeReport | undefined {
    const report = recordIn(stored, OutcomeReport);
    const matchesSubject =
      report && stored.subject === this.#box.store.prefix + keys.report(topic, report.motion);
    return matchesSubject && this.#box.isDeciders(report, topic) ? report : undefined;
  }
}
