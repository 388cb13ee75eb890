import {
  Command,
  type DemoBroker,
  demoBroker,
  EXIT,
  type ExitCode,
  interruptible,
  InvalidArgumentError,
  describeModel,
  positiveNumber,
  printJson,
  type SecurityFlags,
  describeSecurity,
  securityOf,
  startProcesses,
  UsageError,
  wholeNumber,
  withAccess,
  withSecurity,
  write,
} from "@plexus/cli/demo";
import { mkdir, mkdtemp, readdir, rm, rmdir } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { namesModel } from "../agents/models.ts";
import { conduct, prepareFolder, prepareWorkspace } from "../crew/crew.ts";
import type { Workplace } from "../places/workplace.ts";
import type { Action } from "../plan/action.ts";
import { agentsOf, CrewPlan, MAX_AGENTS, MIN_AGENTS } from "../plan/plan.ts";
import { roleOf, roles } from "../plan/roles.ts";
import { CrewChaos } from "./chaos.ts";
import { crewJson, crewReport, isKept } from "./report.ts";
import { CrewView } from "./view.ts";

interface CrewOptions extends SecurityFlags {
  readonly agents: number;
  readonly seed: number;
  readonly seconds: number;
  readonly jobs?: number;
  readonly uncoordinated?: true;
  readonly chaos?: true;
  readonly unsandboxed?: true;
  readonly out?: string;
  readonly server?: string;
  readonly json?: true;
}

const MAX_SECONDS = 600;

/** `plexus demo crew`. In workspace mode, exits with code 1 if an edit is lost or tests fail. */
export function command(): Command {
  const demo = new Command("crew")
    .description("coding agents refactor one project at once: nothing is lost, its tests pass")
    .option("--uncoordinated", "the same agents on a plain folder: see what gets lost")
    .option("--agents <n>", `agents, ${MIN_AGENTS} to ${MAX_AGENTS}`, agentCount, MIN_AGENTS)
    .option("--seed <n>", "seed of the project and of who does what when", wholeNumber, 1)
    .option("--seconds <s>", "about how long they are at work", secondCount, 15)
    .option("--jobs <n>", "changes that each makes at most; default: all there is to do", jobCount)
    .option(
      "--chaos",
      "kill an agent every other second, and once the broker; nothing is lost all the same",
    )
    .option("--unsandboxed", "run the code that a model writes, with your files and the network")
    .option("--out <folder>", "where the project goes, with its history; must be empty or new")
    .option("--server <url>", "a running NATS server; default: an embedded one")
    .option("--json", "the timeline as lines of JSON, the outcome as the last one")
    .action(async (options: CrewOptions) => {
      process.exitCode = await interruptible((stop) => runCrew(options, stop));
    });
  return withAccess(withSecurity(demo, ["server", "uncoordinated"]));
}

async function runCrew(options: CrewOptions, stop: AbortSignal): Promise<ExitCode> {
  const { json = false, uncoordinated = false, agents, seed, seconds, jobs } = options;
  if (uncoordinated && (options.server ?? options.chaos) !== undefined) {
    throw new UsageError("--uncoordinated has no broker: leave out --server and --chaos.");
  }
  if (namesModel(process.env) && !options.unsandboxed) {
    throw new UsageError(
      "The environment names a model, whose code this demo would run without a sandbox. Allow that with --unsandboxed, or unset the PLEXUS_LLM_ variables.",
    );
  }
  await using stack = new AsyncDisposableStack();
  const out = await outFolder(options.out);
  // Remove the output folder if the run leaves it empty.
  stack.defer(() => rmdir(out).catch(() => undefined));
  const mode = uncoordinated ? "folder" : "workspace";
  const plan = CrewPlan.parse({ agents, seed, seconds, jobs, mode, out });
  const say = (line: string): void =>
    void write(json ? process.stderr : process.stdout, `${line}\n`);
  const model = namesModel(process.env) ? await describeModel() : undefined;
  const security = securityOf(options, roles);
  const { place, where, broker } = await found(plan, stack, () =>
    demoBroker(options.server, say, security),
  );
  const view = new CrewView();
  say(`Plexus crew demo: ${agents} agents refactor one project, ${where}; seed ${seed}`);
  if (security) say(describeSecurity(security));
  if (broker && !json) stack.use(await broker.console());
  if (model !== undefined) say(`Changes by ${model}, or by rules where it fails.`);
  stop.addEventListener("abort", () =>
    say("Stopping: the agents leave. Press Ctrl-C again to leave at once."),
  );
  const script = fileURLToPath(import.meta.resolve("@plexus/refactor-crew/run"));
  const scratch = await scratchFolder(stack);
  const specs = agentsOf(plan).map(async (name) => ({
    name,
    script,
    args: [name, JSON.stringify(plan)],
    env: { ...scratch, ...(await broker?.accessFor(name, roleOf(name))) },
  }));
  const processes = stack.use(startProcesses(await Promise.all(specs), (text) => new Error(text)));
  const onKill = (whom: string, at: number): void => {
    if (json) printJson({ kind: "killed", whom, at });
    else say(view.killed(whom, at));
  };
  const killBroker = broker?.kill;
  const chaos = options.chaos && stack.use(new CrewChaos({ plan, processes, killBroker, onKill }));
  const onAction = (action: Action): void => {
    if (json) printJson(action);
    else for (const line of view.lines(action)) say(line);
    if (chaos) chaos.note(action);
  };
  const over = new AbortController();
  const signal = AbortSignal.any([stop, over.signal]);
  const running = conduct({ place, plan, onAction, signal });
  const outcome = await Promise.race([running, processes.died]).catch(async (error: unknown) => {
    over.abort(error);
    await running.catch(() => undefined);
    throw error;
  });
  const kills = chaos ? chaos.kills : undefined;
  if (!json) say(crewReport(outcome, kills));
  const audit = await broker?.audit();
  if (json) printJson({ ...crewJson(outcome, kills), protection: security?.protection, audit });
  return isKept(outcome) ? EXIT.ok : EXIT.failed;
}

/** The workplace that a run's agents share, with its broker if there is one. */
interface Meeting {
  readonly place: Workplace;
  /** A description of the workplace for the demo's first line. */
  readonly where: string;
  readonly broker?: DemoBroker;
}

/** Creates the workplace of a run: a workspace on a broker, or a folder. */
async function found(
  plan: CrewPlan,
  stack: AsyncDisposableStack,
  openBroker: () => Promise<DemoBroker>,
): Promise<Meeting> {
  if (plan.mode === "folder") {
    const where = `all in the folder ${plan.out}`;
    return { place: await prepareFolder(plan), where };
  }
  const broker = stack.use(await openBroker());
  const mesh = stack.use(await broker.join("founder"));
  return {
    place: await prepareWorkspace(mesh, plan),
    broker,
    where: `in a workspace on nats-server ${broker.version} at ${broker.address}, mesh ${broker.mesh}`,
  };
}

/** Creates the agents' TMPDIR, so that files left by killed agents are deleted with the run. The compile cache stays shared. */
async function scratchFolder(stack: AsyncDisposableStack): Promise<Record<string, string>> {
  const folder = await mkdtemp(join(tmpdir(), "plexus-crew-scratch-"));
  stack.defer(() => rm(folder, { recursive: true, force: true }));
  const cache = process.env["NODE_COMPILE_CACHE"] ?? join(tmpdir(), "node-compile-cache");
  return { TMPDIR: folder, NODE_COMPILE_CACHE: cache };
}

/** Returns the project's output folder: the named folder, which must be empty or new, or else a new temporary folder. */
async function outFolder(named: string | undefined): Promise<string> {
  if (named === undefined) return mkdtemp(join(tmpdir(), "plexus-crew-"));
  const folder = resolve(process.env["INIT_CWD"] ?? ".", named);
  const files = await readdir(folder).catch((error: NodeJS.ErrnoException) => {
    if (error.code === "ENOENT") return [];
    throw new UsageError(`--out ${named}: ${error.message}`, { cause: error });
  });
  if (files.length > 0) throw new UsageError(`--out ${named}: there is something in it already.`);
  await mkdir(folder).catch((error: NodeJS.ErrnoException) => {
    if (error.code === "EEXIST") return;
    throw new UsageError(`--out ${named}: ${error.message}`, { cause: error });
  });
  return folder;
}

function agentCount(text: string): number {
  const value = wholeNumber(text);
  if (value < MIN_AGENTS || value > MAX_AGENTS) {
    throw new InvalidArgumentError(`Must be ${MIN_AGENTS} to ${MAX_AGENTS}.`);
  }
  return value;
}

function jobCount(text: string): number {
  const value = wholeNumber(text);
  if (value < 1) throw new InvalidArgumentError("Must be 1 at least.");
  return value;
}

function secondCount(text: string): number {
  const value = positiveNumber(text);
  if (value > MAX_SECONDS) throw new InvalidArgumentError(`At most ${MAX_SECONDS}.`);
  return value;
}
