import { execFile } from "node:child_process";
import { resolve } from "node:path";
import { MeshError, defined } from "@plexus/core";
import { replayOpenWork, type OpenFinding, type OpenTrial } from "@plexus/mesh";
import { connectOptions } from "../arguments/mesh-options.ts";
import { findMeshFile, loadMeshFile, type LoadedMesh } from "../dev/mesh-file.ts";
import { EXIT, UsageError, rethrowInvalid } from "../terminal/exit-codes.ts";
import { escapeControls, note, print, printJson } from "../terminal/output.ts";
import type { ReplayOptions } from "./options.ts";
import { Program } from "./program.ts";

/** The output of `plexus replay --open --json`. */
export interface OpenReport extends Omit<OpenTrial, "stoppedAt"> {
  /** With `incomplete`, nothing has failed, but some work was not tried or could not be judged. */
  readonly verdict: "continues" | "fails" | "incomplete";
}

type Trial = Omit<OpenReport, "verdict">;

const MOST_NAMED = 5;
const LABELS = {
  fails: "cannot continue",
  unjudged: "not judged",
  notice: "notice",
  continues: "",
};

/** `plexus replay --open [name]`. Returns the exit code. */
export async function replayOpen(
  name: string | undefined,
  options: ReplayOptions,
  signal: AbortSignal,
): Promise<number> {
  const { meshFile = findMeshFile() } = options;
  const project = meshFile === undefined ? undefined : await loadMeshFile(meshFile);
  const isWhole = name === undefined && options.definition === undefined;
  const trial = await (isWhole
    ? tryProject(project, signal)
    : tryProgram(name, project, { ...options, ...defined({ meshFile }) }, signal));
  const report = { verdict: verdictOf(trial), ...trial };
  if (options.json) printJson(report);
  else printReport(report);
  return report.verdict === "continues" ? EXIT.ok : EXIT.failed;
}

async function tryProgram(
  name: string | undefined,
  project: LoadedMesh | undefined,
  options: ReplayOptions,
  signal: AbortSignal,
): Promise<Trial> {
  const { definition, meshFile, limit = Infinity, timeout = "5m" } = options;
  const [first, capability] = name?.split(".") ?? [];
  const entry = programOf(first, project, definition);
  const { module } = entry;
  let meant: readonly string[] = [];
  const connecting = connectOptions(options, undefined, (meshes) => (meant = meshes));
  await using program = await Program.open(entry, meshFile, signal);
  // A process of the mesh file may host agents of any name.
  const agent = definition === undefined && capability === undefined ? undefined : first;
  const others = Object.keys(project?.agents ?? {}).filter((one) =>
    module === undefined ? one !== first : project?.agents[one]?.module !== resolve(module),
  );
  const terms = { agent, capability, limit, timeout, others, signal };
  let why: string | undefined;
  const afterLoad = async () => void (why = await program.startCommand(timeout));
  const { stoppedAt, ...trial } = await replayOpenWork(
    connecting,
    () => program.load({ withCommand: true }),
    { ...terms, afterLoad },
  ).catch(rethrowInvalid);
  // A misspelled mesh has no open work, and must not pass for one whose work continues.
  if (meant.length > 0)
    throw new MeshError(
      "NO_AGENT",
      `The broker does not have this mesh. Choose one with --mesh: ${meant.join(", ")}.`,
    );
  if (stoppedAt)
    note(
      `The program ${stoppedAt}, where a replay stops. It has not checked the agents that are hosted after that.`,
    );
  if (why !== undefined && trial.tried > 0)
    trial.findings.push({
      verdict: "unjudged",
      why,
      queue: trial.agents.join(", "),
      id: "command",
    });
  return trial;
}

/** The module, and the variables that the mesh file gives it. With `--definition`, those that are set come first. */
function programOf(
  name: string | undefined,
  project: LoadedMesh | undefined,
  definition: string | undefined,
) {
  if (definition === undefined) {
    const entry = project?.agents[name!];
    if (entry) return entry;
    throw new UsageError(
      `No mesh file has a process ${name}. Name the program that hosts it: --definition <module>.`,
    );
  }
  const entry = Object.values(project?.agents ?? {}).find(
    ({ module }) => module === resolve(definition),
  );
  return { ...entry, module: definition, env: { ...entry?.env, ...process.env } };
}

/** Tries each program in a process of its own, because programs share modules and variables. */
async function tryProject(project: LoadedMesh | undefined, signal: AbortSignal): Promise<Trial> {
  if (project === undefined)
    throw new UsageError("There is no mesh file here. Name the program: --definition <module>.");
  const trials: Trial[] = [];
  for (const [name, entry] of Object.entries(project.agents))
    if (mayTakeTasks(entry)) trials.push(await tryInChild(name, signal));
  return {
    agents: [...new Set(trials.flatMap(({ agents }) => agents))],
    open: trials.reduce((sum, { open }) => sum + open, 0),
    tried: trials.reduce((sum, { tried }) => sum + tried, 0),
    findings: trials.flatMap(({ findings }) => findings),
  };
}

/** False for a module of graphs, whose hosts check their runs, and for a role that executes no tasks. */
function mayTakeTasks({ graphs, role }: LoadedMesh["agents"][string]): boolean {
  if (graphs) return false;
  return role?.grants.some(({ right, tasks }) => right === "hosts" && tasks) ?? true;
}

function tryInChild(name: string, signal: AbortSignal): Promise<Trial> {
  const args = [...process.execArgv, ...process.argv.slice(1), "--json", name];
  return new Promise((done) => {
    execFile(process.execPath, args, { signal, maxBuffer: Infinity }, (_error, stdout, stderr) => {
      const hasReport = /^\{\s*"verdict"/.test(stdout);
      const why = `The program was not tried: ${(stdout.trim() || stderr.trim()).slice(-1_000)}`;
      const findings = [{ verdict: "unjudged", why, queue: name, id: "program" } as const];
      if (hasReport) process.stderr.write(stderr);
      done(hasReport ? (JSON.parse(stdout) as Trial) : { agents: [], open: 0, tried: 0, findings });
    });
  });
}

function verdictOf({ findings, tried, open }: Trial): OpenReport["verdict"] {
  const has = (kind: OpenFinding["verdict"]) => findings.some(({ verdict }) => verdict === kind);
  if (has("fails")) return "fails";
  return has("unjudged") || tried < open ? "incomplete" : "continues";
}

function printReport({ verdict, agents, open, tried, findings }: OpenReport): void {
  const alike = Map.groupBy(findings, (one) => `${LABELS[one.verdict]}  ${one.queue}: ${one.why}`);
  for (const [line, same] of alike) {
    const ids = same.slice(0, MOST_NAMED).map(({ id }) => id);
    const more = same.length > MOST_NAMED ? ` and ${same.length - MOST_NAMED} more` : "";
    print(`${escapeControls(line)}\n  ${ids.join(", ")}${more}`);
  }
  const ending = {
    continues: "All can continue.",
    fails: "Some cannot continue, so keep the old hosts running.",
    incomplete: "It is unknown whether all can continue.",
  };
  print(
    `Tried ${tried} of ${open} open tasks and events of ${agents.join(", ") || "no agent"}. ${ending[verdict]}`,
  );
}
