import { endingWith, type Authorizer } from "./authorizer.ts";

/** A caller's right to groups of models. */
export class CallerModels {
  readonly #authorizer: Authorizer;

  constructor(authorizer: Authorizer) {
    this.#authorizer = authorizer;
  }

  mayAsk(group: string): boolean {
    return this.#authorizer.mayRead("model", group);
  }

  /** Runs a request within the caller's quotas. Rejects with `RATE_LIMITED`. */
  async asking<T>(group: string, work: () => Promise<T>): Promise<T> {
    return endingWith(this.#authorizer.begin("model", group), work);
  }
}
