import type { Answer, CallOptions } from "./answers/answer.ts";
import type { Fleet } from "./base/fleet.ts";
import type { ModelRequest } from "./base/model.ts";
import type { Quote } from "./routing/quote.ts";

/** Stands between a program and its models. `plexus replay` caps and resumes calls with it. */
export interface CallInterceptor {
  /** All models of the process use this fleet, so that one cap covers them. */
  readonly fleet: Fleet;
  /** Returns the options to use in place of the program's. */
  options(quote: Quote, given: CallOptions): CallOptions;
  /** Makes a call that is not streamed, or answers it in another way. */
  ask<T extends Answer>(
    question: readonly [Quote, ModelRequest],
    ask: () => Promise<T>,
  ): Promise<T>;
}

/** Models that are opened while this is set use no shared fleet, budget or log of calls. */
export const interception: { current?: CallInterceptor } = {};
