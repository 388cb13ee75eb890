import { allowedUntil, isIsolated, keyScopeOf, type Topic } from "@plexus/core";
import type { Mesh } from "./mesh.ts";
import { askForbidden } from "./transport/connection/forbidden-subjects.ts";
import type { BucketOptions } from "./data/state/bucket.ts";
import { sessionOf } from "./session-of.ts";

/** Mesh internals for a process that serves external callers on behalf of agents, such as the gateway. */
export interface Front {
  /** False if the role of this process may not send work to the named agent, entity or graph. */
  reaches(agent: string): boolean;
  /** Asks the broker which capabilities of an agent or entity this process may use. Undefined if the broker reports no limits. */
  rightsTo(
    agent: string,
  ): Promise<((capability: string) => { calls: boolean; submits: boolean }) | undefined>;
  /** Whether to record the next call in the audit trail, as sampled by `audit.calls`. */
  auditsCall(): boolean;
  /** Whether the bucket exists. The check does not create the bucket. */
  hasBucket(name: string, options: BucketOptions): Promise<boolean>;
  /** Gives a topic its contract's `dedupe` if it may. Resolves with the actual window in ms. */
  applyDedupe(topic: Topic): Promise<number>;
  /** Serves /metrics as a host does. Resolves with the address, or with undefined if `http` is false. */
  serveMetrics(): Promise<string | undefined>;
}

export function frontOf(mesh: Mesh): Front {
  const session = sessionOf(mesh);
  return {
    reaches(name) {
      const { trust } = session;
      const scope = keyScopeOf({ kind: "agent", name });
      return (
        !trust || allowedUntil(trust.directory, trust.principal.role, scope, "write") > Date.now()
      );
    },
    async rightsTo(agent) {
      if (!session.trust) return undefined;
      const { link, subjects, isolated } = session.requireOpen();
      const forbidden = await askForbidden(link);
      const agentSubjects = isIsolated(isolated, agent) ? subjects.of(agent) : subjects;
      return (
        forbidden &&
        ((capability) => ({
          calls: !forbidden(subjects.rpc(agent, capability)),
          submits: !forbidden(agentSubjects.task(agent, capability, "normal", "any", "any")),
        }))
      );
    },
    auditsCall: () => session.audit?.samplesCall() ?? false,
    hasBucket: async (name, options) =>
      (await session.buckets.own(name, options).stream.info()) !== undefined,
    applyDedupe: (topic) => session.topics.applyDedupe(topic),
    serveMetrics: () => session.hosting.observable(),
  };
}
