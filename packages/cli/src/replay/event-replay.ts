import { relative } from "node:path";
import { jsonDigest } from "@plexus/core";
import { interception } from "@plexus/llm";
import { ListenerReplay } from "@plexus/mesh";
import { connectOptions } from "../arguments/mesh-options.ts";
import { findMeshFile, loadMeshFile } from "../dev/mesh-file.ts";
import { withProgress } from "../llm/compare/cap.ts";
import { dollars } from "../terminal/dollars.ts";
import { UsageError, rethrowInvalid } from "../terminal/exit-codes.ts";
import { saveLines } from "../terminal/lines.ts";
import { note } from "../terminal/output.ts";
import { EventFindings } from "./event-findings.ts";
import { eventPageLines, printEventReport, type EventReport } from "./event-report.ts";
import { EventTrials } from "./event-trial.ts";
import { rounded } from "./findings.ts";
import { cappedCalls } from "./model-calls.ts";
import { ReplayModels } from "./models.ts";
import type { ReplayOptions } from "./options.ts";
import { PaidAnswers } from "./paid-answers.ts";
import { Program } from "./program.ts";
import { conclude, printJsonReport } from "./report.ts";
import { runSteps } from "./run.ts";
import { Spending } from "./spending.ts";

/** `plexus replay <agent>.<capability>`. Returns the exit code. */
export async function replayEvents(
  name: string,
  options: ReplayOptions,
  signal: AbortSignal,
): Promise<number> {
  const { meshFile = findMeshFile() } = options;
  const entry = await programOf(name.slice(0, name.indexOf(".")), options.definition, meshFile);
  const connecting = connectOptions(options, undefined, () => undefined); // creates no mesh
  await using program = await Program.open(entry, meshFile, signal);
  using paid = await PaidAnswers.open(name, options);
  const spending = new Spending(options, signal);
  const { spent } = spending;
  interception.current = cappedCalls(spending, paid);
  await using models = new ReplayModels(options);
  await using opened = new AsyncDisposableStack();
  const judge = options.judge === undefined ? undefined : await models.named(options.judge)(opened);
  const { run = [], timeout = "5m" } = options;
  if (run.length > 0)
    note(
      `These effects really run, with all that is in them: ${run.join(", ")}. Plexus holds back the tools of llm.run and languageModel(llm). It cannot see another client's tools or cost.`,
    );
  await using listener = await ListenerReplay.open(
    connecting,
    name,
    () => program.load(),
    timeout,
  ).catch(rethrowInvalid);
  using findings = new EventFindings();
  const trials = new EventTrials(listener, options, judge);
  const progress = () =>
    `${findings.counts.replayed} ${findings.unit}s done` +
    (trials.measured.size > 0 ? `, ${dollars(spent.usd, spent.unpriced)} spent` : "");
  const running = runSteps(
    chosenTasks(listener, options, signal),
    { trials, findings },
    options.concurrency,
    signal,
  );
  const stopped = (await withProgress(running, progress)) ?? null;
  // `--limit` alone asks for a number of events, whichever they are.
  if (!options.since && findings.counts.replayed === options.limit) findings.counts.missed = 0;
  // A misspelled name must not pass for a prompt that changes nothing.
  if (!stopped && findings.counts.replayed > 0)
    for (const effect of trials.unused)
      findings.addUnasked({
        is: "failed",
        why: `--run ${effect}: the handler has called no such effect`,
      });
  const ran = run.filter((one) => !trials.unused.has(one));
  const report: EventReport = {
    listener: name,
    candidate: relative(".", entry.module ?? meshFile!),
    ran,
    unmeasured: ran.filter((one) => !trials.measured.has(one)),
    recordsSince: listener.past.recordsSince?.toISOString() ?? null,
    stopped,
    ...findings.summary(),
    spentUsd: rounded(spent.usd)!,
    unpriced: spent.unpriced,
    reused: paid.reused,
  };
  if (options.html) await saveLines(eventPageLines(report, findings), options.html, "--html");
  if (options.json) await printJsonReport(report, findings.all(), "events");
  else printEventReport(report, findings);
  return conclude(report, paid);
}

async function programOf(agent: string, definition?: string, meshFile?: string) {
  if (definition !== undefined) return { module: definition, env: {} };
  const entry = meshFile && (await loadMeshFile(meshFile)).agents[agent];
  if (entry) return entry;
  throw new UsageError(
    `No mesh file has a process ${agent}. Name the program that hosts it: --definition <module>.`,
  );
}

async function* chosenTasks(listener: ListenerReplay, options: ReplayOptions, signal: AbortSignal) {
  const { since, until, key, sample = 100 } = options;
  const matches = (event: { key: string | undefined; sequence: number }): boolean => {
    if (key !== undefined && event.key !== key) return false;
    return Number.parseInt(jsonDigest(event.sequence).slice(0, 8), 16) / 2 ** 32 < sample / 100;
  };
  let left = options.limit ?? Infinity;
  for await (const task of listener.past.read({ since, until, matches }, signal)) {
    yield task;
    if (task.is === "ready" && --left === 0) return;
  }
}
