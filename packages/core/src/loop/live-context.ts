import { raceSignal } from "../base/abort.ts";
import { MeshError, quote } from "../base/errors.ts";
import { allCalls } from "./tool-wait.ts";

/** Tells a running model loop about events since its last step. */
export interface LiveContext {
  /** Called before each model call. The model reads each returned text as a user message. An exception ends the loop. */
  news(step: {
    readonly step: number;
    readonly signal: AbortSignal | undefined;
  }): readonly string[] | Promise<readonly string[]>;
  /** Returns this context's state as plain data, or undefined if unchanged. The loop records it with each `news` and tool result. */
  save?(): unknown;
  /** Called in a restarted loop with each value that `save` returned, in order. */
  restore?(saved: unknown): void;
}

/** Records the effects of a loop. */
export interface Recording {
  effect<T>(name: string, run: (key: string) => T | Promise<T>): Promise<T>;
}

/** Polls a live context for a model loop, and keeps the context's state consistent with the loop's recorded effects. */
export class LiveSteps {
  readonly #live: LiveContext | undefined;
  readonly #effects: Recording;
  readonly #durable: boolean;

  /** Without a live context, this class adds no records. Throws `INVALID_INPUT` if `live` has no `news` function. */
  constructor(live: LiveContext | undefined, effects: Recording, durable = true) {
    if (live !== undefined && typeof live?.news !== "function") {
      const text = "live needs a function news(), such as { news: () => waiting.splice(0) }.";
      throw new MeshError("INVALID_INPUT", text);
    }
    this.#live = live;
    this.#effects = effects;
    this.#durable = durable;
  }

  /** Returns the texts that the model reads before a step. They are recorded, so a replay of the step gets the same texts. */
  async news(name: string, step: number, signal?: AbortSignal): Promise<readonly string[]> {
    const live = this.#live;
    if (live === undefined) return [];
    const { texts } = await this.effect(name, async () => {
      const news: unknown = await raceSignal(live.news({ step, signal }), signal);
      if (Array.isArray(news) && news.every((one) => typeof one === "string")) {
        return { texts: news.filter((one) => one.trim() !== "") };
      }
      const text = `live.news() must return a list of texts, not ${quote(news)}.`;
      throw new MeshError("INVALID_OUTPUT", text);
    });
    return texts;
  }

  /** Runs an effect that may change the live context. One record holds the result and the state, so a crash cannot separate them. */
  async effect<T extends object>(name: string, run: (key: string) => Promise<T>): Promise<T> {
    const live = this.#live;
    if (live?.save === undefined || !this.#durable) return this.#effects.effect(name, run);
    let replayed = true;
    const { saved, ...result } = await this.#effects.effect(name, async (key) => {
      replayed = false;
      return { ...(await run(key)), saved: await live.save!() };
    });
    if (replayed && saved !== undefined) live.restore?.(saved);
    return result as T;
  }

  /** Executes the tool calls of a step concurrently, or one by one if the live context has state. */
  async each<C, R>(calls: readonly C[], run: (call: C, i: number) => Promise<R>): Promise<R[]> {
    if (this.#live?.save === undefined) return allCalls(calls.map(run));
    const results: R[] = [];
    for (const [i, call] of calls.entries()) results.push(await run(call, i));
    return results;
  }
}
