import type { NodeContext } from "@plexus/workflow";

type Context = Pick<NodeContext, "effect">;

/**
 * How a generated program identifies its calls. `keys` follows the rule, and `forgetful` leaves the ids out of the keys of effects.
 * `mixed` writes a key as a string with an input in every second execution.
 */
export type Form = "keys" | "forgetful" | "mixed";

/** Makes the calls of one program in one form, through all its executions. */
export class Rewriting {
  readonly form: Form;
  /** The effects with keys whose recorded results have come later than in the turn of the event loop that asked for them. */
  readonly held = new Set<string>();
  executions = 0;
  readonly #executionOf = new WeakMap<Context, number>();
  /** For each result that a handler has got: the latest execution that had begun by then. */
  readonly #received = new Map<string, number>();

  constructor(form: Form) {
    this.form = form;
  }

  begin(context: Context): void {
    this.#executionOf.set(context, ++this.executions);
  }

  effect<T>(
    context: Context,
    name: string,
    id: string | number,
    run: (key: string) => Promise<T>,
  ): Promise<T> {
    const work = `${name} ${id}`;
    const isRecorded = (this.#received.get(work) ?? Infinity) < this.#executionOf.get(context)!;
    let isLate = false;
    if (isRecorded) setImmediate(() => (isLate = true));
    const isString = this.form === "mixed" && this.executions % 2 === 1;
    const running = isString
      ? context.effect(name, run, { input: id })
      : context.effect(this.form === "forgetful" ? [name] : [name, id], run);
    return running.then((result) => {
      if (isLate) this.held.add(work);
      if (!this.#received.has(work)) this.#received.set(work, this.executions);
      return result;
    });
  }
}
