import type { Answer, CallOptions } from "./answers/answer.ts";
import type { Fleet } from "./base/fleet.ts";
import type { ModelRequest } from "./base/model.ts";
import type { DeploymentSpec } from "./providers/families/deployment-spec.ts";
import type { Quote } from "./routing/quote.ts";

/** Stands between a program and its models. `plexus replay` caps and resumes calls with it. */
export interface CallInterceptor {
  /** All models of the process use this fleet, so that one cap covers them. */
  readonly fleet: Fleet;
  /** Returns the options to use in place of the program's. */
  options(quote: Quote, given: CallOptions): CallOptions;
  /** Throws, because the provider would run the tools of MCP servers before it answers. */
  refuseMcpServers(): never;
  /** Makes a call that is not streamed, or answers it in another way. */
  ask<T extends Answer>(
    question: readonly [Quote, ModelRequest],
    ask: () => Promise<T>,
  ): Promise<T>;
}

/** Models that are opened while this is set use no shared fleet, budget or log of calls. */
export const interception: { current?: CallInterceptor } = {};

/** True if a request, or a deployment that may get it, tells the provider of MCP servers. */
export function namesMcpServers(
  request: ModelRequest,
  deployments: readonly { readonly spec: DeploymentSpec }[],
): boolean {
  const relayed: Pick<ModelRequest, "providerOptions"> = request.relay?.options ?? {};
  return [request, relayed, ...deployments.map(({ spec }) => spec)]
    .flatMap(({ providerOptions }) => Object.values(providerOptions ?? {}))
    .flatMap((options) => Object.entries(options ?? {}))
    .some(([name, all]) => /^mcp_?servers$/i.test(name) && Array.isArray(all) && all.length > 0);
}
