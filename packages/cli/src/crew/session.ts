import { existsSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { MeshError, defined } from "@plexus/core";
import {
  RunFolder,
  crewHome,
  openRepository,
  runCrew,
  startRecording,
  type CrewOptions,
  type Report,
  type Settings,
} from "@plexus/crew";
import { environmentGroups, type DeploymentSpec } from "@plexus/llm";
import { reviveBroker } from "@plexus/local";
import { forgetAccess } from "../arguments/access-options.ts";
import { joinMesh } from "../arguments/mesh-options.ts";
import { lockStore } from "../dev/store-lock.ts";
import { startOnStore } from "../dev/store.ts";
import { EXIT, UsageError, rethrowInvalid, type ExitCode } from "../terminal/exit-codes.ts";
import { saveLines } from "../terminal/lines.ts";
import { note, paint, print, printJson } from "../terminal/output.ts";
import { askLine, canAsk } from "../terminal/question.ts";
import { visible } from "../terminal/terminal.ts";
import { proposalLines } from "./proposal.ts";
import { reportLines, resumeCommand } from "./report.ts";
import { CrewView } from "./view.ts";

export interface CrewFlags extends Partial<Omit<Settings, "timeMs" | "testTimeoutMs">> {
  readonly time?: number;
  readonly testTimeout?: number;
  readonly model?: string;
  readonly provider?: string;
  readonly baseUrl?: string;
  readonly yes?: boolean;
  readonly resume?: boolean;
  readonly followUp?: string;
  readonly fresh?: boolean;
  readonly json?: boolean;
}

type Job = Pick<CrewOptions, "repository" | "request" | "followUps" | "model" | "folder"> & {
  readonly scripted: boolean;
};

const SCRIPTED =
  "A recorded request on a copy of Plexus's own rate limiter. The answers are scripted: no model is asked. Edits, conflicts, tests and the branch are real.";
const REPORT = "report.txt";
const NAME_A_MODEL = "Name one with --provider and --model, and its key in PLEXUS_LLM_API_KEY.";
const SETTINGS = new Set([
  "test",
  "check",
  "allow",
  "branch",
  "price",
  "maxTokens",
  "usd",
  "tokens",
  "agents",
  "rounds",
  "sandbox",
  "with",
  "env",
  "network",
]);

/** Determines the repository and the request, runs the crew, and returns the exit code. */
export async function crewSession(
  path: string | undefined,
  given: string | undefined,
  flags: CrewFlags,
  signal: AbortSignal,
): Promise<ExitCode> {
  const continues = flags.resume || flags.followUp !== undefined;
  if (path === undefined && !continues) return playRecording(flags, signal);
  if (!given && !continues)
    throw new UsageError('Say where and what: plexus crew <folder> "request".');
  const repository = await openRepository(path ?? ".").catch(rethrowInvalid);
  const home = crewHome();
  const runs = given ? [RunFolder.of(home, repository, given)] : RunFolder.all(home, repository);
  const folder = continues ? continued(runs, path ?? "This folder", flags) : runs[0]!;
  const request = given || folder.load()!.request;
  const model = modelOf(flags);
  if (model) return see({ repository, request, folder, model, scripted: false }, flags, signal);
  if (continues || flags.json)
    throw new UsageError(
      `No model is named. ${NAME_A_MODEL} "plexus crew" alone shows a recorded request.`,
    );
  note("No model is named, so your repository is left alone. This is what a run looks like.");
  await playRecording({ yes: true }, signal);
  throw new UsageError(`That was the recording: your own request needs a model. ${NAME_A_MODEL}`);
}

/** Finds the run to continue. A follow-up always means the last run, never an older one. Throws `NO_RUN`. */
function continued(runs: readonly RunFolder[], place: string, { followUp }: CrewFlags): RunFolder {
  if (followUp !== undefined) {
    const last = runs.find((run) => run.load() || existsSync(join(run.path, REPORT)));
    if (last?.load()) return last;
    const text = `${place} has no last run that waits for a yes or needs work. Name the request of an earlier one, or make a new request.`;
    throw new MeshError("NO_RUN", text);
  }
  const unfinished = runs.find((run) => run.load() && !run.load()!.ended);
  if (unfinished) return unfinished;
  const hint = runs[0]?.load()
    ? ' Continue the one that needs work with --follow-up "request".'
    : "";
  throw new MeshError("NO_RUN", `${place} has no such unfinished run.${hint}`);
}

async function playRecording(flags: CrewFlags, signal: AbortSignal): Promise<ExitCode> {
  note(paint("yellow", SCRIPTED));
  await using recording = await startRecording(process.stderr.isTTY ? 600 : 50);
  const { repository, request, model, home, test } = recording;
  const job = { repository, request, model, folder: new RunFolder(home), scripted: true };
  return await see(job, { test, yes: !canAsk(flags), ...flags }, signal);
}

async function see(job: Job, flags: CrewFlags, signal: AbortSignal): Promise<ExitCode> {
  const { folder, repository, scripted } = job;
  await mkdir(folder.path, { recursive: true });
  using lock = await lockStore(folder.path);
  if (lock === undefined)
    throw new UsageError("Another plexus crew works on this request: wait for it, or end it.");
  const kept = flags.fresh ? undefined : folder.load();
  const earlier = kept?.ended && flags.followUp === undefined ? undefined : kept;
  const followUps = flags.followUp === undefined ? [] : [flags.followUp];
  const hasBegun = earlier?.approved || earlier?.tasks.some(({ state }) => state !== "open");
  // If the repository is at another commit and no work has begun, discard the old plan. Work that has begun keeps its base commit.
  if (!hasBegun && earlier?.repository.base !== repository.base) {
    folder.clear();
    followUps.unshift(...(earlier?.followUps ?? []));
  }
  const resume = scripted ? "plexus crew" : resumeCommand(repository, flags);
  const report = await onOwnBroker({ ...job, followUps }, flags, signal).catch((error: unknown) => {
    if (signal.aborted && !scripted) note(`Interrupted. Continue with: ${resume}`);
    return rethrowInvalid(error);
  });
  const lines = [
    ...reportLines(report, resume, !scripted),
    ...(scripted ? ["", paint("yellow", SCRIPTED)] : []),
  ];
  const file = join(folder.path, REPORT);
  await saveLines(lines.map(visible), file);
  if (report.outcome === "ready" || report.outcome === "unchanged") folder.clear();
  if (flags.json) printJson({ ...report, scripted, file });
  else print(lines.join("\n"));
  if (report.branch !== null) note(paint("dim", `This report: ${file}`));
  return exitOf(report);
}

async function onOwnBroker(job: Job, flags: CrewFlags, signal: AbortSignal): Promise<Report> {
  forgetAccess();
  using view = new CrewView(process.stderr);
  await using opened = new AsyncDisposableStack();
  const broker = opened.use(await startOnStore({ folder: job.folder.path }, undefined));
  opened.defer(reviveBroker(broker, (line) => view.say(line)));
  const mesh = opened.use(
    await joinMesh({ server: broker.url, mesh: "crew" }, (line) => view.say(line)),
  );
  await mesh.hostWorkspaces();
  return await runCrew({
    ...job,
    mesh,
    signal,
    settings: {
      ...Object.fromEntries(Object.entries(flags).filter(([name]) => SETTINGS.has(name))),
      ...defined({ timeMs: flags.time, testTimeoutMs: flags.testTimeout }),
      scripted: job.scripted,
    },
    onEvent: (event) => view.show(event),
    async approve(proposal) {
      view.say(proposalLines(proposal).join("\n"));
      if (flags.yes || !canAsk(flags)) return flags.yes === true;
      return askAboutPlan(signal);
    },
  });
}

/** Asks the user about the plan. Returns true or false for yes or no, or the text of a requested change. */
async function askAboutPlan(signal: AbortSignal): Promise<boolean | string> {
  const options = { signal, out: process.stderr };
  for (;;) {
    const answer = (await askLine("Type c to change the plan. Go ahead? [y/N] ", options)) ?? "";
    if (!/^c(?:hange)?$/i.test(answer)) return /^y(?:es)?$/i.test(answer);
    const change = await askLine("What should be different? ", options);
    if (change !== undefined) return change;
  }
}

function modelOf({ model, provider, baseUrl }: CrewFlags): DeploymentSpec | undefined {
  const { env } = process;
  const named = {
    PLEXUS_LLM_MODEL: model ?? env["PLEXUS_LLM_MODEL"],
    PLEXUS_LLM_PROVIDER: provider ?? env["PLEXUS_LLM_PROVIDER"],
    PLEXUS_LLM_BASE_URL: baseUrl ?? env["PLEXUS_LLM_BASE_URL"],
  };
  if (!Object.values(named).some(Boolean)) return undefined;
  try {
    return environmentGroups({ ...env, ...named })["default"]!.deployments[0];
  } catch (error) {
    return rethrowInvalid(error);
  }
}

function exitOf({ outcome, stopped }: Report): ExitCode {
  if (outcome === "planned") return EXIT.waiting;
  if (stopped?.code === "DEADLINE_EXCEEDED") return EXIT.timeout;
  return outcome === "ready" || outcome === "unchanged" ? EXIT.ok : EXIT.failed;
}
