import type { Listener } from "./recorder.ts";
import type { Effect, RunEvent } from "../model/event.ts";
import type { Machine } from "../engine/machine.ts";
import { publicValues } from "./state-view.ts";

/** The kinds of items that a run's stream can deliver. */
export type StreamMode = "values" | "updates" | "custom" | "tokens" | "debug";

/** A piece of a run's stream. */
export type StreamItem<M extends StreamMode = StreamMode> = Extract<
  /** The state after a step. */
  | {
      readonly mode: "values";
      readonly step: number;
      readonly values: Readonly<Record<string, unknown>>;
    }
  /** The update that a node has returned. */
  | {
      readonly mode: "updates";
      readonly node: string;
      readonly task: string;
      readonly update: Readonly<Record<string, unknown>>;
    }
  /** A value that a node has passed to `ctx.emit`. */
  | { readonly mode: "custom"; readonly node: string; readonly value: unknown }
  /** A text that a node has passed to `ctx.token`. */
  | { readonly mode: "tokens"; readonly node: string; readonly text: string }
  /** Each event that the engine applies, as it is recorded. */
  | { readonly mode: "debug"; readonly event: RunEvent },
  { readonly mode: M }
>;

/** Backpressure: the run pauses when its reader has more unread items than this. */
const MAX_BEHIND = 1_000;

/** Converts an event of a run to the stream items of the requested modes. */
export function itemsOf(
  modes: ReadonlySet<StreamMode>,
  event: RunEvent,
  effects: readonly Effect[],
  { plan, run }: Pick<Machine, "plan" | "run">,
): StreamItem[] {
  const items: StreamItem[] = [];
  if (modes.has("debug")) items.push({ mode: "debug", event });
  if (modes.has("updates") && (event.type === "done" || event.type === "failed")) {
    const result = event.type === "done" ? event.result : event.instead;
    const { node, task } = event;
    if (result !== undefined) items.push({ mode: "updates", node, task, update: result.writes });
  }
  if (modes.has("values")) {
    const step = event.type === "start" ? 0 : effects.find(({ type }) => type === "step");
    if (typeof step === "number" || step?.type === "step") {
      const values = publicValues(plan, run.values);
      items.push({ mode: "values", step: typeof step === "number" ? step : step.step, values });
    }
  }
  return items;
}

/** Listens to a run, and passes the stream items of the requested modes to `add`. */
export abstract class ItemListener implements Listener {
  readonly #modes: ReadonlySet<StreamMode>;

  constructor(modes: readonly StreamMode[]) {
    this.#modes = new Set(modes);
  }

  event(event: RunEvent, effects: readonly Effect[], machine: Machine): void {
    for (const item of itemsOf(this.#modes, event, effects, machine)) this.add(item);
  }

  tell(mode: "custom" | "tokens", node: string, value: unknown): void {
    if (!this.#modes.has(mode)) return;
    this.add(mode === "custom" ? { mode, node, value } : { mode, node, text: value as string });
  }

  abstract add(item: StreamItem): void;
  abstract room(): Promise<void> | undefined;
}

/** The stream of one run. Iterate once; leaving it early does not end the run. */
export class RunStream<Item extends StreamItem>
  extends ItemListener
  implements AsyncIterable<Item>
{
  #items: StreamItem[] = [];
  #wake = Promise.withResolvers<void>();
  #room: PromiseWithResolvers<void> | undefined;
  #over = false;
  #failure: { readonly error: unknown } | undefined;
  #left = false;

  room(): Promise<void> | undefined {
    if (this.#left || this.#items.length <= MAX_BEHIND) return undefined;
    this.#room ??= Promise.withResolvers<void>();
    return this.#room.promise;
  }

  /** The number of items that the reader has not consumed yet. */
  get behind(): number {
    return this.#items.length;
  }

  /** Ends the stream when `result` settles, and adds `result` to it. After a rejection, the iterator throws after the remaining items. */
  until<T>(result: Promise<T>): this & { readonly result: Promise<T> } {
    const end = (failure?: { readonly error: unknown }): void => {
      this.#over = true;
      this.#failure = failure;
      this.#wake.resolve();
    };
    result.then(
      () => end(),
      (error: unknown) => end({ error }),
    );
    return Object.assign(this, { result });
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Item, void> {
    try {
      for (;;) {
        const items = this.#items;
        this.#items = [];
        this.#makeRoom();
        for (const item of items) yield item as Item;
        if (this.#items.length > 0) continue;
        if (this.#over) break;
        // Wait for more items.
        await this.#wake.promise;
        this.#wake = Promise.withResolvers();
      }
      if (this.#failure !== undefined) throw this.#failure.error;
    } finally {
      this.#left = true;
      this.#items = [];
      this.#makeRoom();
    }
  }

  /** Queues an item for the reader. Also used for items that arrive from another process. */
  add(item: StreamItem): void {
    if (this.#left) return;
    this.#items.push(item);
    this.#wake.resolve();
  }

  #makeRoom(): void {
    this.#room?.resolve();
    this.#room = undefined;
  }
}
