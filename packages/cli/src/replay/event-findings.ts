import { toJson } from "@plexus/core";
import type { HandledEvent, PastTask } from "@plexus/mesh";
import { isChange } from "./comparing/difference.ts";
import { EVENT_KINDS, type EventAspect, type EventKind } from "./comparing/event-difference.ts";
import type { EventTrial } from "./event-trial.ts";
import { count, total, type Counts } from "./findings.ts";
import { LineFile, type Place } from "./line-file.ts";
import { Noise } from "./comparing/noise.ts";
import type { Unasked } from "./run.ts";

/** An event or a group that the working copy handles differently. `--json` lists these. */
export interface EventFinding extends Pick<EventTrial, "aspects" | "recorded" | "candidate"> {
  readonly task: string;
  readonly event: HandledEvent;
  /** The values of the events. */
  readonly input: readonly unknown[];
}

interface Change extends EventAspect {
  count: number;
  readonly examples: Place[];
}

const KINDS = Object.keys(EVENT_KINDS);
const FAILS_AGAIN = "it fails with the same code as then, and a failed task records no sends";
const RANDOM_HASH = "only the hash of a sent value is recorded, and it is new in each execution";
const MAX_EXAMPLES = 5;
/** Bounds the memory if the names of fields are data. Further fields count towards their kind. */
const MAX_CHANGES = 100;

/** Counts the events of a replay by their changes, and keeps the changed ones in a temporary file. */
export class EventFindings implements Disposable {
  /** `missed` counts the skipped events that the listener may have handled with success. */
  readonly counts = { replayed: 0, same: 0, changed: 0, unjudged: 0, missed: 0 };
  readonly noise = new Noise<PastTask, EventKind>(KINDS);
  /** "group" once a task has had gathered events. */
  unit: "event" | "group" = "event";
  readonly #file = LineFile.temporary();
  readonly #lengths: number[] = [];
  readonly #changes = new Map<string, Change>();
  readonly #reasons = { skipped: {} as Counts, failed: {} as Counts, caveats: {} as Counts };

  add(task: PastTask, trial: EventTrial): void {
    const { aspects, recorded, candidate, random } = trial;
    const isChanged = aspects.some(({ kind }) => isChange(kind));
    if (task.event.ids) this.unit = "group";
    if (candidate.stopped && recorded.error && !isChanged)
      return count(this.#reasons.skipped, `it had failed, and ${candidate.stopped}`);
    if (candidate.stopped && !isChanged) return count(this.#reasons.failed, candidate.stopped);
    if (recorded.error && !isChanged) return count(this.#reasons.skipped, FAILS_AGAIN);
    if (!isChanged && random.some(({ of }) => of.endsWith(".#hash")))
      return this.addUnasked({ is: "skipped", why: RANDOM_HASH, missed: true });
    this.counts.replayed++;
    this.noise.add(task, trial);
    if (candidate.stopped) count(this.#reasons.caveats, `the rest, because ${candidate.stopped}`);
    for (const { kind, of } of random)
      count(
        this.#reasons.caveats,
        `${kind === "key" ? "the key of " : ""}${of}, which is new in each execution`,
      );
    for (const name of new Set(candidate.actions.map((one) => one.name)))
      if (name.startsWith("run "))
        count(this.#reasons.caveats, `the inside of effect ${name.slice(4)}`);
    for (const name of candidate.states ?? [])
      count(this.#reasons.caveats, `state ${name}, which was read as it is today`);
    if (aspects.length === 0) return void this.counts.same++;
    this.counts[isChanged ? "changed" : "unjudged"]++;
    const input = task.events.map(({ value }) => toJson(value));
    const finding: EventFinding = {
      task: task.id,
      event: task.event,
      aspects,
      input,
      recorded,
      candidate,
    };
    const place = this.#file.add(finding);
    this.#lengths.push(place[1]);
    for (const change of new Set(aspects.map((one) => this.#changeOf(one))))
      if (++change.count <= MAX_EXAMPLES) change.examples.push(place);
  }

  addUnasked({ is, why, missed }: Unasked): void {
    if (missed) this.counts.missed++;
    count(this.#reasons[is], why);
  }

  summary() {
    const { skipped, failed } = this.#reasons;
    const changes = [...this.#changes.values()]
      .map((one) => ({ kind: one.kind, of: one.of, count: one.count }))
      .toSorted((a, b) => KINDS.indexOf(a.kind) - KINDS.indexOf(b.kind) || b.count - a.count);
    const counts = { ...this.counts, skipped: total(skipped), failed: total(failed) };
    return {
      unit: this.unit,
      counts,
      changes,
      reasons: this.#reasons,
      noise: this.noise.summary(),
    };
  }

  examplesOf(aspect: EventAspect): EventFinding[] {
    return this.#changeOf(aspect).examples.map((place) => this.#file.read(place) as EventFinding);
  }

  *all(): Generator<unknown, void> {
    let offset = 1; // a newline precedes each line
    for (const length of this.#lengths) {
      yield this.#file.read([offset, length]);
      offset += length + 1;
    }
  }

  [Symbol.dispose](): void {
    this.#file.close(false);
  }

  #changeOf({ kind, of }: EventAspect): Change {
    if (this.#changes.size >= MAX_CHANGES && !this.#changes.has(`${kind} ${of}`)) of = "others";
    return this.#changes.getOrInsertComputed(`${kind} ${of}`, () => ({
      kind,
      of,
      count: 0,
      examples: [],
    }));
  }
}
