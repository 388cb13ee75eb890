import { resolve } from "node:path";
import { toMs, type Duration } from "@plexus/core";
import { frontOf, type Mesh } from "@plexus/mesh";
import {
  agentsNamed,
  dryRun,
  startAutoscaler,
  DockerDriver,
  KubernetesDriver,
  AUTOSCALER,
  type Driver,
  type KubernetesOptions,
  type Plan,
} from "@plexus/ops";
import { Option, type Command } from "commander";
import {
  durationArgument,
  joinAsService,
  meshCommand,
  readableLog,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import { Project } from "../dev/project.ts";
import { devView, type DevView } from "../dev/view.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { fired, interruptible } from "../terminal/interrupt.ts";
import { note } from "../terminal/output.ts";
import { declaredPlan } from "./declared.ts";

interface RunOptions extends MeshOptions, KubernetesOptions {
  readonly driver: "local" | "docker" | "kubernetes";
  readonly dryRun?: true;
  readonly interval: Duration;
}

/** `plexus autoscale run` */
export function runCommand(): Command {
  return meshCommand("run", "scale until Ctrl-C; of several autoscalers, one leads")
    .argument("[mesh-file]", "default: mesh.ts of this project")
    .addOption(
      new Option("--driver <name>", "what runs the replicas")
        .choices(["local", "docker", "kubernetes"])
        .default("local"),
    )
    .option("--dry-run", "explain each decision, but change nothing")
    .option("--interval <duration>", "between decisions", durationArgument, "1s")
    .option(
      "--workload <pattern>",
      "an entry's Deployment, statefulsets/…, project/service of Compose, or label plexus.workload",
      "{name}",
    )
    .option("--namespace <name>", "of Kubernetes (default: that of this pod)")
    .option("--kube-api <url>", "outside a pod: the API server, or `kubectl proxy`")
    .option("--kube-account <folder>", "with the files token and ca.crt")
    .action((file: string | undefined, options: RunOptions) =>
      interruptible((signal) => run(file, options, signal)),
    );
}

async function run(
  given: string | undefined,
  options: RunOptions,
  signal: AbortSignal,
): Promise<void> {
  const { file, definition, plan } = await declaredPlan(
    given,
    options.driver === "local" && !options.dryRun,
  );
  check(options, plan);
  const names = [...plan.policies.keys()];
  const view = devView(
    names.map((name) => `${name}-1`),
    options.json === true,
  );
  await using stack = new AsyncDisposableStack();
  let driver: Driver | undefined;
  if (options.driver === "kubernetes") driver = new KubernetesDriver(options);
  if (options.driver === "docker")
    driver = stack.use(
      new DockerDriver(options.workload, ({ message }) =>
        view.show({ event: "autoscaler", problem: message }),
      ),
    );
  if (driver) await assertAnyAgent(driver, names, signal);

  const where = { ...options, mesh: options.mesh ?? definition.mesh ?? "plexus" };
  const mesh = stack.use(await joinAsService(AUTOSCALER, where, { log: readableLog(note) }));
  if (process.env["PLEXUS_HTTP_PORT"]) await frontOf(mesh).serveMetrics();
  const common = { mesh, plan: () => plan, show: view.show, intervalMs: toMs(options.interval) };
  if (options.dryRun) {
    note("plexus: a dry run, so no replica is started or stopped. Ctrl-C ends it.");
    const show = options.json ? view.show : withoutRepeats(view);
    await dryRun({ ...common, show, driver: driver ?? liveInstances(mesh, plan) }, signal);
    return;
  }

  const agents = Object.fromEntries(names.map((name) => [name, definition.agents[name]!]));
  const env = {
    PLEXUS_SERVERS: options.server ?? "",
    PLEXUS_MESH: mesh.mesh,
    PLEXUS_DOMAIN: options.jsDomain ?? "",
    ...(process.env["PLEXUS_HTTP_PORT"] && { PLEXUS_HTTP_PORT: "0" }),
  };
  const project = driver
    ? undefined
    : stack.use(
        new Project({
          file: resolve(file),
          definition: { agents },
          mesh,
          view,
          env,
          watch: false,
          idle: true,
        }),
      );
  const election = stack.use(startAutoscaler({ ...common, driver: driver ?? project! }));
  // Stop the local processes only when another autoscaler leads. Without a leader, as in a broker outage, they keep running.
  election.watch((leader) => {
    if (leader === undefined || leader.holder === mesh.client) return;
    view.show({ event: "autoscaler", leading: false });
    for (const name of names) void project?.set(name, 0);
  });
  await fired(signal);
  if (project) view.show({ event: "stopping" });
}

function check(
  { driver, interval, workload, namespace, kubeApi, kubeAccount }: RunOptions,
  { policies }: Plan,
): void {
  if (toMs(interval) < 50 || toMs(interval) > 30_000)
    throw new UsageError('--interval is from "50ms" to "30s".');
  if (driver !== "kubernetes" && (namespace ?? kubeApi ?? kubeAccount) !== undefined)
    throw new UsageError("--namespace, --kube-api and --kube-account need --driver kubernetes.");
  if (driver === "local" && workload !== "{name}")
    throw new UsageError("--workload needs --driver docker or kubernetes.");
  if (policies.size > 1 && !workload.includes("{name}"))
    throw new UsageError("Several agents have a policy, so --workload must have {name} in it.");
}

/** Throws if no workload can be read, which suggests wrong flags. One missing workload does not keep the others from being scaled. */
async function assertAnyAgent(
  driver: Driver,
  names: readonly string[],
  signal: AbortSignal,
): Promise<void> {
  await Promise.any(names.map((name) => driver.read(name, signal))).catch(
    ({ errors }: AggregateError) => {
      throw new UsageError((errors[0] as Error).message);
    },
  );
}

/** A driver that only counts live instances, for a dry run, which has no processes of its own. */
function liveInstances(mesh: Mesh, { policies }: Plan): Driver {
  const count = (name: string): number =>
    agentsNamed(policies.get(name)!.agents[0] ?? name)
      .map((agent) => mesh.agents(agent).length)
      .find((live) => live > 0) ?? 0;
  return { read: async (name) => ({ count: count(name) }), set: async (name) => count(name) };
}

function withoutRepeats({ show }: DevView): DevView["show"] {
  const said = new Map<string, string>();
  return (event) => {
    if (event.event !== "decision") return show(event);
    const words = [event.from, event.to, ...event.reasons].join();
    if (said.get(event.name) !== words) show(event);
    said.set(event.name, words);
  };
}
