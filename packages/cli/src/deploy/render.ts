import { resolve } from "node:path";
import { Command, Option } from "commander";
import { nameArgument, serverOptions } from "../arguments/mesh-options.ts";
import { findMeshFile, loadMeshFile } from "../dev/mesh-file.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { note, oneLine, print, printJson, shellWord } from "../terminal/output.ts";
import { SCALERS, agentValues, type Scaler } from "./agents.ts";
import { writeChart } from "./chart.ts";
import { inImage, projectOf, type Draft } from "./draft.ts";
import { gatewayValues } from "./gateway.ts";
import { checkNames, spelled } from "./names.ts";
import { authorityFolder, authorityOf, loginsOf, type Login } from "./security.ts";

interface RenderOptions {
  readonly image: string;
  readonly out: string;
  readonly release?: string;
  readonly mesh?: string | undefined;
  readonly brokers?: string;
  readonly scaler: Scaler;
  readonly gateway: boolean;
  readonly open?: true;
  readonly dir?: string;
  readonly context?: string;
  readonly json?: true;
}

/** `plexus deploy render` */
export function renderCommand(): Command {
  return new Command("render")
    .description("write a Helm chart that runs a mesh file; needs neither Helm nor a cluster")
    .argument("[mesh-file]", "default: mesh.ts of this project")
    .requiredOption("--image <name>", "the image of your project, with its tag")
    .option("--out <folder>", "where to write the chart", "chart")
    .option("--release <name>", "what Helm will call it (default: the mesh's name)")
    .option("--mesh <name>", "name of the mesh (default: that of the mesh file)", nameArgument)
    .option("--brokers <urls>", "your own NATS servers, instead of three in the release")
    .addOption(
      new Option("--scaler <name>", "the scaler for agents that have a scale policy")
        .choices(SCALERS)
        .default("plexus"),
    )
    .option("--no-gateway", "leave out the mesh file's gateway")
    .option("--open", "use no roles: every client that reaches the brokers may do everything")
    .option("--dir <folder>", "the authority's folder (PLEXUS_AUTH_DIR; default: .plexus/auth)")
    .option("--context <folder>", "the image's working directory here (default: the project)")
    .option("--json", "machine-readable output")
    .action((file: string | undefined, options: RenderOptions, command: Command) => {
      // Use only an explicit --mesh, not the default from a `plexus dev` that happens to be running.
      const mesh = command.getOptionValueSource("mesh") === "cli" ? options.mesh : undefined;
      return render(file ?? findMeshFile(), { ...options, mesh });
    });
}

async function render(given: string | undefined, options: RenderOptions): Promise<void> {
  if (given === undefined) throw new UsageError("There is no mesh.ts here. Name a mesh file.");
  checkOptions(options);
  const { image, brokers, scaler, open, out } = options;
  const declared = await loadMeshFile(given);
  const definition = options.gateway ? declared : { ...declared, gateway: false as const };
  const authority = !open && brokers === undefined ? authorityOf(options.dir) : undefined;
  const mesh = options.mesh ?? definition.mesh ?? authority?.mesh ?? "plexus";
  if (authority && authority.mesh !== mesh)
    throw new UsageError(`The authority is that of mesh ${authority.mesh}, not of ${mesh}.`);
  const release = options.release ?? spelled(mesh);
  checkNames(release, Object.keys(definition.agents));

  const file = resolve(given);
  const context = resolve(options.context ?? projectOf(file));
  const draft: Draft = { file, definition, context, release, notes: [] };
  if (definition.retention)
    draft.notes.push(
      "The chart deletes what is older than the retention, unless you set pruner.enabled: false.",
    );
  if (brokers !== undefined)
    draft.notes.push(
      "Set monitor.pod.env.PLEXUS_MAX_FILE_STORE to your brokers' max_file_store, such as 20Gi. Otherwise no alert warns you before their store is full.",
    );
  else if (open)
    draft.notes.push(
      'With --open the account has no limit, and a cluster of full brokers cannot prune. For a new release, see "A limit on the account" in the manual\'s page on Kubernetes.',
    );
  const isScaled = Object.values(definition.agents).some(({ scale }) => scale);
  const { logins, without } = open
    ? { logins: [], without: [] }
    : await loginsOf(draft, isScaled && scaler === "plexus");
  const settings = {
    image,
    mesh,
    meshFile: inImage(draft, file),
    agents: agentValues(draft, scaler),
    ...under("gateway", await gatewayValues(draft)),
    ...Object.fromEntries(without.map((service) => [`${service}.enabled`, false])),
    ...(isScaled && scaler === "keda" && { "serviceMonitor.enabled": true }),
    ...(definition.retention && { "pruner.enabled": true }),
    ...(open && { "credentials.enabled": false }),
    ...under("nats.config.merge", authority?.config ?? {}),
    ...(brokers !== undefined && { brokers, nats: { enabled: false } }),
  };
  writeChart(resolve(out), settings, brokers === undefined);

  const next = nextSteps(options, release, logins);
  const { notes } = draft;
  if (options.json) return printJson({ chart: resolve(out), mesh, release, logins, notes, next });
  for (const line of notes) note(oneLine(`plexus: ${line}`));
  print(`Wrote the chart of mesh ${mesh} to ${oneLine(out)}. Push the image, then:\n`);
  for (const step of next) print(`  ${step}`);
}

function checkOptions({ image, brokers, open, dir }: RenderOptions): void {
  if (!/^\w[\w.:/@-]*$/.test(image))
    throw new UsageError("--image takes a name such as registry.example.com/shop:1.4.0.");
  if (dir !== undefined && (open || brokers !== undefined))
    throw new UsageError("--dir has no use with --open or --brokers.");
  if (brokers === undefined) return;
  if (brokers.includes("@"))
    throw new UsageError(
      "--brokers holds a login, which would stand in the chart. Put it into a Secret of pod.envFromSecrets.",
    );
  serverOptions(brokers);
}

function under(path: string, values: object): object {
  return Object.fromEntries(Object.entries(values).map(([key, one]) => [`${path}.${key}`, one]));
}

function nextSteps(
  { out, brokers, open, dir }: RenderOptions,
  release: string,
  logins: readonly Login[],
): string[] {
  const chart = shellWord(/^\.{0,2}\//.test(out) ? out : `./${out}`);
  const authority = dir === undefined ? "" : ` --dir ${shellWord(dir)}`;
  const folder = shellWord(authorityFolder(dir));
  const hasBrokers = brokers === undefined;
  const nats = release.includes("nats") ? release : `${release}-nats`; // as the NATS chart names itself
  return [
    ...logins.flatMap(({ principal, role, secret }) => [
      `plexus auth issue ${principal} --role ${role} --offline${authority}`,
      `kubectl create secret generic ${secret} --from-file plexus.creds=${folder}/creds/${principal}.creds`,
    ]),
    ...(hasBrokers ? [`helm dependency update ${chart}`] : []),
    `helm upgrade --install ${release} ${chart}`,
    ...(!open && hasBrokers
      ? [
          `kubectl rollout status statefulset/${nats}`,
          `kubectl port-forward service/${nats} 4222 &`,
        ]
      : []),
    ...(open
      ? []
      : [`plexus auth push --server ${shellWord(brokers ?? "nats://127.0.0.1:4222")}${authority}`]),
  ];
}
