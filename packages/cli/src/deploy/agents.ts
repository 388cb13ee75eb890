import { CONNECTION_VARIABLES } from "@plexus/mesh";
import { REPLICA_ENV, agentsOf, type Policy } from "@plexus/ops";
import type { LoadedMesh } from "../dev/mesh-file.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { inImage, type Draft } from "./draft.ts";

/** The autoscalers that can size the entries which have a scaling policy. */
export const SCALERS = ["plexus", "keda", "hpa"] as const;
export type Scaler = (typeof SCALERS)[number];

type Entry = LoadedMesh["agents"][string];

/** Variables that the chart sets itself. In a mesh file they describe the local machine, so they are left out. */
const OF_THE_CHART = new Set([
  ...CONNECTION_VARIABLES,
  "PLEXUS_MESH",
  "PLEXUS_NAME",
  "PLEXUS_HTTP_PORT",
]);
const LIKE_A_SECRET = /(?:KEY|TOKEN|SECRET|PASSWORD)$/i;
/** The longest stabilization window that Kubernetes accepts. */
const MAX_WINDOW_SECONDS = 3_600;

/** The chart's `agents`. */
export function agentValues(draft: Draft, scaler: Scaler): Record<string, object> {
  const entries = Object.entries(draft.definition.agents);
  const unknown = entries.filter(([, { role, graphs }]) => !role && !graphs).map(([name]) => name);
  if (unknown.length > 0)
    draft.notes.push(
      `No role says what these host: ${unknown.join(", ")}. One that hosts nothing answers no probe, and needs agents.<name>.probes: false.`,
    );
  for (const [name] of entries.filter(([, { command }]) => command))
    draft.notes.push(
      `${name}: the chart does not run its command. Start that service with agents.${name}.imports, as production/values.yaml of the template python does.`,
    );
  return Object.fromEntries(
    entries.map(([name, entry]) => {
      const { module, graphs, args, scale, replicas } = entry;
      const env = { ...(scale && REPLICA_ENV), ...environment(draft, name, entry) };
      const values = {
        module: inImage(draft, module),
        ...(graphs && { graphs }),
        ...(args.length > 0 && { args }),
        ...(!hosts(entry) && { probes: false }),
        ...(scale ? scaling(draft, name, scale, scaler) : { replicas }),
        ...(Object.keys(env).length > 0 && { pod: { env } }),
      };
      return [name, values];
    }),
  );
}

function hosts({ role, graphs }: Entry): boolean {
  if (graphs || role === undefined || role.name === "admin") return true;
  return role.grants.some(({ right }) => right === "hosts");
}

function environment({ notes }: Draft, name: string, { env }: Entry): Record<string, string> {
  const kept = Object.entries(env).filter(([variable]) => !OF_THE_CHART.has(variable));
  const dropped = Object.keys(env).filter((variable) => OF_THE_CHART.has(variable));
  if (dropped.length > 0)
    notes.push(`${name}: left out ${dropped.join(", ")}. The chart says how pods join the mesh.`);
  for (const [variable] of kept.filter(([one]) => LIKE_A_SECRET.test(one)))
    notes.push(
      `${name}: ${variable} stands in values.yaml as plain text. A secret belongs in pod.envFromSecrets.`,
    );
  return Object.fromEntries(kept);
}

function scaling(draft: Draft, name: string, policy: Policy, scaler: Scaler): object {
  if (scaler === "plexus") return { autoscaled: true };
  const { min, max, target, stabilize, subscriptions } = policy;
  const agents = agentsOf(name, draft.definition.agents[name]!);
  const downAfterSeconds = Math.min(Math.ceil(stabilize.down / 1_000), MAX_WINDOW_SECONDS);
  if (scaler === "hpa") {
    if (min === 0)
      throw new UsageError(
        `agents.${name}.scale.min is 0, and an HPA cannot start from there. Raise it, or choose another --scaler.`,
      );
    draft.notes.push(`${name}: the HPA goes by CPU, and takes only min, max and stabilize.down.`);
    return { hpa: { min, max, cpu: 70, downAfterSeconds } };
  }
  if (target.backlog === undefined)
    throw new UsageError(
      `KEDA goes by the backlog. Add agents.${name}.scale.target.backlog, or choose another --scaler.`,
    );
  draft.notes.push(
    `${name}: KEDA takes only min, max, agents, subscriptions, target.backlog and stabilize.down. Set keda.prometheus in your values.`,
  );
  return {
    keda: {
      min,
      max,
      backlog: target.backlog,
      ...(agents.length > 0 && { agents }),
      ...(subscriptions && { subscriptions }),
      downAfterSeconds,
    },
  };
}
