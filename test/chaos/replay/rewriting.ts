import { hash } from "node:crypto";
import type { EffectKey } from "@plexus/core";
import type { NodeContext } from "@plexus/workflow";

type Context = Pick<NodeContext, "effect">;

/**
 * How a generated program identifies its calls. `keys` follows the rule, and `forgetful` leaves the ids out of the keys of effects.
 * `inputs` is the string form with inputs, and `mixed` gives some names keys and the others inputs.
 */
export type Form = "keys" | "forgetful" | "inputs" | "mixed";

/** Makes the calls of one program in one form, through all its executions. */
export class Rewriting {
  readonly form: Form;
  /** The effects with keys whose recorded results have come later than in the turn of the event loop that asked for them. */
  readonly held = new Set<string>();
  executions = 0;
  readonly #seed: number;
  readonly #executionOf = new WeakMap<Context, number>();
  /** For each result that a handler has got: the latest execution that had begun by then. */
  readonly #received = new Map<string, number>();

  constructor(form: Form, seed: number) {
    this.form = form;
    this.#seed = seed;
  }

  begin(context: Context): void {
    this.#executionOf.set(context, ++this.executions);
  }

  hasKey(name: string): boolean {
    if (this.form !== "mixed") return this.form !== "inputs";
    return hash("sha1", `${this.#seed} ${name}`, "buffer")[0]! % 2 === 0;
  }

  effect<T>(
    context: Context,
    name: string,
    id: string | number,
    run: (key: string) => Promise<T>,
  ): Promise<T> {
    // The promise is returned as it is, because the string form reads who awaits it.
    if (!this.hasKey(name)) return context.effect(name, run, { input: id });
    const work = `${name} ${id}`;
    const isRecorded = (this.#received.get(work) ?? Infinity) < this.#executionOf.get(context)!;
    let isLate = false;
    if (isRecorded) setImmediate(() => (isLate = true));
    return context.effect(this.form === "forgetful" ? [name] : [name, id], run).then((result) => {
      if (isLate) this.held.add(work);
      if (!this.#received.has(work)) this.#received.set(work, this.executions);
      return result;
    });
  }

  /** The options of a question. */
  question(id: string | number): { key: EffectKey } | { input: unknown } {
    return this.hasKey("ask") ? { key: ["ask", id] } : { input: id };
  }

  /** The options of a sleep, an event or a tool loop, which take no input. */
  key(name: string, id: string | number): { key?: EffectKey } {
    if (!this.hasKey(name)) return {};
    return { key: [name, id] };
  }
}
