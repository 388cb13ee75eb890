import { toJson, truncate } from "@plexus/core";
import { askJudge, type JudgeVerdict, type Models } from "@plexus/llm";
import {
  recordedExecution,
  type Execution,
  type ListenerReplay,
  type PastTask,
} from "@plexus/mesh";
import { eventAspects, type EventAspect, type EventKind } from "./comparing/event-difference.ts";
import type { Pair } from "./comparing/noise.ts";
import { resultAspects } from "./comparing/result-difference.ts";
import { running, type Sample } from "./model-calls.ts";
import type { ReplayOptions } from "./options.ts";
import { SAME_SUBSTANCE } from "./trial.ts";

/** The outcome of replaying one event, or one gathered group. */
export interface EventTrial extends Pair<EventKind> {
  readonly aspects: readonly EventAspect[];
  readonly recorded: Execution;
  readonly candidate: Execution;
  /** The fields that were not compared, because each execution makes them anew. */
  readonly random: readonly EventAspect[];
}

interface Judge {
  readonly models: Models;
  readonly route: string;
}

/** How many characters of the events a judge reads. */
const MAX_CONTEXT = 6_000;

/** Runs the working copy's handler on finished events, and compares it with their records. */
export class EventTrials {
  /** The names in `--run` that no execution has used so far. */
  readonly unused: Set<string>;
  /** The names in `--run` whose effects have called a model through `plexus/llm`. */
  readonly measured = new Set<string>();
  readonly #judge: Judge | undefined;
  readonly #listener: ListenerReplay;
  readonly #options: ReplayOptions;

  constructor(listener: ListenerReplay, options: ReplayOptions, judge: Judge | undefined) {
    this.#judge = judge;
    this.#listener = listener;
    this.#options = options;
    this.unused = new Set(options.run);
  }

  /** Rejects with the error of a model, and with `BUDGET_EXCEEDED` at the cap. */
  async run(task: PastTask, round = 0): Promise<EventTrial> {
    const { noise = false, run = [] } = this.#options;
    const sampleOf = (side: string): Sample => ({
      place: `${task.id} ${side} ${round}`,
      results: new Map(),
      said: "",
    });
    const sample = sampleOf("candidate");
    const recorded = recordedExecution(task, run);
    const candidate = await this.#execute(task, sample);
    const sent = (other: Execution) => eventAspects(other, candidate).filter(isField);
    // A field that differs although every effect has the same result is random, as a UUID is.
    const mayBeRandom = noise || sent(recorded).length > 0;
    const random = mayBeRandom ? sent(await this.#execute(task, sample)) : [];
    const counts = ({ kind, of }: EventAspect) =>
      !random.some((one) => one.kind === kind && one.of === of);
    const compare = async (other: Execution, side: Sample) => {
      const { aspects, ignored } = resultAspects(other, candidate, sample.said);
      const all = [...aspects, ...eventAspects(other, candidate).filter(counts)];
      return { aspects: await this.#weighWords(task, side, all), ignored };
    };
    const { aspects, ignored } = await compare(recorded, sample);
    const trial = { recorded, candidate, random: [...random, ...ignored], aspects };
    if (!noise) return trial;
    const baseline = sampleOf("baseline");
    const again = await this.#execute(task, baseline);
    // A baseline that stops early cannot show how the rest varies, so the event counts as a tie.
    const isShorter = !candidate.stopped || baseline.results.size < sample.results.size;
    const unknown = again.stopped && isShorter ? aspects : [];
    const varied = await compare(again, baseline);
    return { ...trial, baseline: { aspects: [...varied.aspects, ...unknown], by: "repeated" } };
  }

  /**
   * Decides whether other words are a change. They are if no effect has run, because then the code
   * has changed them. Otherwise a judge decides, or else the noise, or else they stay unjudged.
   */
  async #weighWords(task: PastTask, sample: Sample, aspects: readonly EventAspect[]) {
    const verdicts = new Map<string, Promise<JudgeVerdict>>();
    const weighed: EventAspect[] = [];
    const judge = this.#judge;
    for (const { kind, of, texts } of aspects) {
      if (texts === undefined) weighed.push({ kind, of });
      else if (sample.results.size === 0) weighed.push({ kind: "value", of });
      else if (!judge) weighed.push({ kind: this.#options.noise ? "value" : kind, of });
      else {
        // A handler often sends the text that an effect has returned.
        const { pass, reason } = await verdicts.getOrInsertComputed(JSON.stringify(texts), () =>
          running.run({ sample, effect: "#judge" }, () => this.#ask(judge, task, texts)),
        );
        if (!pass) weighed.push({ kind: "answer", of, reason });
      }
    }
    return weighed;
  }

  #ask({ models, route }: Judge, task: PastTask, [reference, answer]: readonly [string, string]) {
    const { criterion = SAME_SUBSTANCE, timeout = "5m" } = this.#options;
    const events = JSON.stringify(task.events.map(({ value }) => toJson(value)));
    const context = truncate(events, MAX_CONTEXT, " …");
    return askJudge(models, route, { criterion, reference, answer, context }, { timeout });
  }

  async #execute(task: PastTask, sample: Sample): Promise<Execution> {
    const tried: string[] = [];
    const run = (
      { names, id }: { names: readonly string[]; id: string },
      start: () => Promise<unknown>,
    ) => {
      for (const name of names) this.unused.delete(name);
      // A handler may try an effect again after it has thrown.
      const place = `${id} ${tried.filter((one) => one === id).length}`;
      tried.push(id);
      if (sample.results.has(place)) return sample.results.get(place);
      // An effect in which the replay was stopped never ends, so no later execution may await it.
      sample.results.set(place, undefined);
      const onCall = () => names.forEach((name) => this.measured.add(name));
      const result = running.run({ sample, effect: place, onCall }, start);
      return result.finally(() => sample.results.set(place, result));
    };
    const { timeout = "5m", run: names = [] } = this.#options;
    const execution = await running.run({ sample }, () =>
      this.#listener.execute(task, { names, run }, timeout),
    );
    if (sample.failure !== undefined) throw sample.failure;
    return execution;
  }
}

function isField({ kind }: EventAspect): boolean {
  return kind === "key" || kind === "value" || kind === "wording";
}
