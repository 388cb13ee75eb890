/**
 * Gives each effect of one execution a unique name: the second use of `charge` is `charge#2`. A loop may therefore reuse one name, and a
 * replay that reaches its effects in the same order finds the result of each.
 */
export class EffectNames {
  readonly #uses = new Map<string, number>();

  /** Returns the unique name for the next use of `name`. The effect is recorded under it, and identified by it elsewhere. */
  next(name: string): string {
    let use = (this.#uses.get(name) ?? 0) + 1;
    let own = use === 1 ? name : `${name}#${use}`;
    // Skip names that are taken, since another effect may literally be called `charge#2`.
    while (use > 1 && this.#uses.has(own)) own = `${name}#${++use}`;
    this.#uses.set(name, use);
    if (own !== name) this.#uses.set(own, 1);
    return own;
  }
}
