import type { Duration } from "../base/duration.ts";

/** The part of a mesh that calls agents. */
export interface AgentCaller {
  readonly agents: {
    invoke(
      agent: string,
      capability: string,
      input: unknown,
      options?: { readonly timeout?: Duration; readonly signal?: AbortSignal },
    ): Promise<unknown>;
    /** @internal Warns if the role may not call a capability. */
    checkToolRight?(agent: string, capability: string): void;
  };
}
