import { CONNECTION_VARIABLES } from "@plexus/mesh";
import { REPLICA_ENV, agentsOf, type Policy } from "@plexus/ops";
import type { LoadedMesh } from "../dev/mesh-file.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { inImage, type Draft } from "./draft.ts";

/** The autoscalers that can size the entries which have a scaling policy. */
export const SCALERS = ["plexus", "keda", "hpa"] as const;
export type Scaler = (typeof SCALERS)[number];

type Entry = LoadedMesh["agents"][string];

/** Variables that the chart sets itself. In a mesh file they describe the local machine. */
const OF_THE_CHART = new Set([
  ...CONNECTION_VARIABLES,
  "PLEXUS_MESH",
  "PLEXUS_NAME",
  "PLEXUS_HTTP_PORT",
]);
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
  for (const [name] of entries.filter(([, { command, module }]) => command && module))
    draft.notes.push(
      `${name}: the chart does not run its command. Start that service with agents.${name}.imports, or let it declare its contracts and leave out the module.`,
    );
  return Object.fromEntries(
    entries.map(([name, entry]) => {
      const { module, graphs, args, scale, replicas } = entry;
      noteVariables(draft, name, entry);
      const values = {
        ...(module === undefined ? { service: true } : { module: inImage(draft, module) }),
        ...(graphs && { graphs }),
        ...(args.length > 0 && { args }),
        ...(!hosts(entry) && { probes: false }),
        ...(scale ? scaling(draft, name, scale, scaler) : { replicas }),
        ...(scale && { pod: { env: REPLICA_ENV } }),
      };
      return [name, values];
    }),
  );
}

function hosts({ role, graphs }: Entry): boolean {
  if (graphs || role === undefined || role.name === "admin") return true;
  return role.grants.some(({ right }) => right === "hosts");
}

/** Names the variables that the chart lacks. It holds no value of `env`, since any may be a secret. */
function noteVariables({ notes }: Draft, name: string, { env }: Entry): void {
  const needed = Object.keys(env).filter((variable) => !OF_THE_CHART.has(variable));
  if (needed.length === 0) return;
  notes.push(
    `${name}: left out ${needed.join(", ")}. Set what its pods need in agents.${name}.pod.env of your values, and secrets in pod.envFromSecrets.`,
  );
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
