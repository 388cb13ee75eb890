import { resolve } from "node:path";
import type { Report, Repository } from "@plexus/crew";
import { oneLine, paint, shellWord, shorten, some, uptime } from "../terminal/output.ts";
import {
  describeCost,
  count,
  describeDecision,
  describeLimit,
  outputLines,
  prose,
  row,
  withheldLines,
} from "./format.ts";

/** Advice to append to a model's error, by the kind of failure. */
const ADVICE: Partial<Record<string, string>> = {
  auth: " (Put the key in PLEXUS_LLM_API_KEY.)",
  exhausted: " (Raise --max-tokens.)",
  structure: " (Choose a --model that can call tools.)",
  tooLong: " (Choose a --model with a longer context, or name a subfolder.)",
};

/** Formats the final report of a run. */
export function reportLines(report: Report, resume: string, isKept: boolean): string[] {
  const { outcome, commits, tasks, reviews, spent, limit } = report;
  const followUp = (lead: string): string[] =>
    isKept ? [`${lead}: ${resume} --follow-up "what to do"`] : [];
  if (outcome === "planned")
    return [
      `Nothing was changed. To carry out this plan: ${resume} --yes`,
      ...followUp("To change it"),
    ];
  const idle = tasks.filter(
    ({ agent, state }) => state !== "done" || !commits.some((commit) => commit.agent === agent),
  );
  return [
    "",
    row("Commits", commits.length === 0 ? "none" : `${commits.length} on ${report.branch}`),
    ...commits.map(
      ({ agent, message, files }) =>
        `  ${paint("cyan", agent)}  ${shorten(prose(message))}  ${paint("dim", oneLine(some(files)))}`,
    ),
    ...idle.map(({ agent, title, state, note }) =>
      row(
        state === "done" ? "No change" : "Not done",
        `${agent}: ${title}${note ? `. ${note}` : ""}`,
      ),
    ),
    ...(commits.length > 0 ? [...conflictLines(report), ...testLines(report)] : []),
    ...notRunLines(report),
    ...reviews.flatMap(({ approved, stale, summary, problems, parts = 1 }) =>
      [
        row(
          "Review",
          `${stale ? "(stale: files have changed since) " : ""}${approved ? "approved" : "not approved"}${parts > 1 ? ` (a long diff, read whole in ${parts} parts)` : ""}: ${summary}`,
        ),
      ].concat(problems.map((problem) => `  ${prose(problem)}`)),
    ),
    ...withheldLines(report),
    ...report.unseen.map(({ agent, what }) => row("Not seen", `by ${agent}: ${what}`)),
    row(
      "Spent",
      `${describeCost(spent)} in ${uptime(spent.ms / 1_000)}, of ${describeLimit(limit)}`,
    ),
    "",
    verdict(report, resume),
    ...nextSteps(report),
    ...(outcome === "needs-work" ? followUp("Continue with") : []),
  ];
}

/** The command that resumes a run. It repeats the model flags, because a run stores its settings but not its model. */
export function resumeCommand(
  { root, prefix }: Repository,
  { provider, model, baseUrl }: Partial<Record<"provider" | "model" | "baseUrl", string>>,
): string {
  const folder = resolve(root, prefix);
  const flags = Object.entries({ provider, model, "base-url": baseUrl }).flatMap(([name, value]) =>
    value ? [`--${name}`, value] : [],
  );
  return ["plexus", "crew", folder === process.cwd() ? "." : folder, "--resume", ...flags]
    .map(shellWord)
    .join(" ");
}

function conflictLines({ conflicts, told }: Report): string[] {
  return [
    row(
      "Conflicts",
      `${conflicts.length || "none"}${told > 0 ? `; agents were told ${count(told, "time")} that a file they had read had changed` : ""}`,
    ),
    ...conflicts.flatMap((conflict) => {
      const { path, agent, others, wouldLose } = conflict;
      const what = `  ${oneLine(path)}, ${agent} against ${some(others)}: ${describeDecision(conflict)}`;
      if (wouldLose.lines === 0) return [what];
      return [
        what,
        `    Without coordination, ${count(wouldLose.lines, "changed line")} of ${some(others)} would have been lost:`,
      ].concat(outputLines(wouldLose.sample.join("\n")));
    }),
  ];
}

function testLines({ tests, before }: Report): string[] {
  if (tests.length === 0) return [row("Tests", "none were run")];
  return tests.flatMap(({ command, status, stale, output }, n) => {
    if (stale) return [row("Tests", `${command} has not run on the last commit`)];
    const line = row("Tests", `${command} ${status} (before the change it ${before[n]?.status})`);
    return status === "passed" ? [line] : [line].concat(outputLines(output));
  });
}

function notRunLines({ notRun }: Report): string[] {
  if (notRun.length === 0) return [];
  return [
    row("Not run", notRun.join(", ")),
    "  The tests say nothing about this code: none covers it, or they use an installed or built copy of it.",
    "  Add a test, or name a --test that builds first and takes the code from its own folder.",
  ];
}

function verdict(
  { outcome, stopped, summary, tests, limit, branch }: Report,
  resume: string,
): string {
  if (outcome === "ready")
    return paint("green", tests.length > 0 ? "Ready to merge." : "Reviewed, but not tested.");
  if (outcome === "unchanged") return `Nothing was changed. ${prose(summary)}`;
  if (stopped === undefined)
    return paint(
      "red",
      branch === null
        ? "The crew has not completed the request."
        : "This needs work before you merge it.",
    );
  const stop = (why: string, flag = ""): string =>
    `${paint("red", `Stopped: ${prose(why)}`)}\nContinue with: ${resume}${flag}`;
  if (stopped.code === "DEADLINE_EXCEEDED")
    return stop(stopped.message, ` --time ${Math.ceil(limit.ms / 30_000) || 1}m`);
  if (stopped.code !== "BUDGET_EXCEEDED")
    return stop(stopped.message + (ADVICE[stopped.kind ?? ""] ?? ""));
  const more = `${limit.usd ? ` --usd ${Math.max(1, limit.usd * 2)}` : ""}${limit.tokens ? ` --tokens ${Math.max(100_000, limit.tokens * 2)}` : ""}`;
  return stop(
    "What is left of the budget does not cover the most that the next answer can cost.",
    more,
  );
}

function nextSteps({ branch, outcome, repository: { root, base } }: Report): string[] {
  if (branch === null) return [];
  const git = root === process.cwd() ? "git" : `git -C ${shellWord(root)}`;
  return [
    `  ${git} log -p ${shellWord(`${base.slice(0, 8)}..${branch}`)}`,
    ...(outcome === "ready" ? [`  ${git} merge ${shellWord(branch)}`] : []),
  ];
}
