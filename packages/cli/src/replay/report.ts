import { statSync } from "node:fs";
import { EXIT } from "../terminal/exit-codes.ts";
import { dollars } from "../terminal/dollars.ts";
import { printLines } from "../terminal/lines.ts";
import { jsonOf, note, oneLine, paint, plural, print, shorten } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";
import { RISKS, isChange, type Decision } from "./comparing/difference.ts";
import type { Finding, Findings } from "./findings.ts";
import type { PaidAnswers } from "./paid-answers.ts";
import type { Stop } from "./run.ts";

/** The result of a replay, without its steps. `--json` prints it. */
export interface Report extends ReturnType<Findings["summary"]> {
  readonly assistant: string;
  /** Names the assistant module and the model that the replay has tested. */
  readonly candidate: string;
  readonly conversations: number;
  readonly stopped: Stop | null;
  /** The cost of this run, with the judge and the baseline. */
  readonly spentUsd: number;
  readonly unpriced: boolean;
  /** The number of model answers reused from an earlier, interrupted replay. */
  readonly reused: number;
}

/**
 * `incomplete`: not all steps have an answer, or there was no step. `noise`: steps have changed, but not more than by chance. `unjudged`:
 * only texts differ, and no judge has compared them.
 */
export type Verdict = "unchanged" | "unjudged" | "noise" | "changed" | "incomplete";

/** The figures from which a verdict follows. */
interface Figures extends Pick<Report, "stopped"> {
  readonly counts: Record<"replayed" | "changed" | "unjudged" | "failed", number> & {
    readonly missed?: number;
  };
  readonly noise: { readonly exceeded: boolean } | null;
}

export const DIFFERENCES = {
  cut: "Cut off",
  tools: "Other tools",
  input: "Other input",
  output: "Other output",
  answer: "Other answer",
  wording: "Other words, not judged",
  same: "Same",
} as const;

export const STOPS: Record<Stop, string> = {
  cap: "The next answer could exceed the cap. Run the command again to continue, with a higher --usd or --tokens.",
  interrupted: "The replay was interrupted. Run the command again to continue.",
  errors: "Too many calls in a row have failed. Run the command again to continue.",
};

const SHOWN = 5;

export function verdictOf({ counts, noise, stopped }: Figures): Verdict {
  if (stopped || counts.failed > 0 || counts.replayed === 0) return "incomplete";
  if (counts.changed > 0 && noise?.exceeded !== false) return "changed";
  if (counts.missed) return "incomplete";
  if (counts.changed > 0) return "noise";
  return counts.unjudged > 0 ? "unjudged" : "unchanged";
}

export function percent(part: number, whole: number): string {
  return `${((100 * part) / Math.max(1, whole)).toFixed(1)} %`;
}

/** The result in one sentence. */
export function headline(report: Figures, unit = "step"): string {
  const { changed, replayed, unjudged } = report.counts;
  const verdict = verdictOf(report);
  if (replayed === 0) return `No ${unit} was replayed`;
  const ofAll = (count: number) =>
    `${count ? count.toLocaleString("en-US") : "None"} of ${replayed.toLocaleString("en-US")} ${unit}s`;
  const found =
    changed === 0 && unjudged > 0
      ? `${ofAll(unjudged)} have other words, which no judge has compared`
      : `${ofAll(changed)} changed`;
  if (verdict === "incomplete") return `${found}, and the replay is incomplete`;
  if (verdict === "noise") return `${found}, which is within the noise`;
  return verdict === "changed" && report.noise ? `${found}, which exceeds the noise` : found;
}

/** The sentences that explain the figures, for the terminal and the page. */
export function remarks({ counts, noise, refused, reasons, stopped }: Report): string[] {
  const lines: string[] = [];
  if (noise) {
    const { changed, steps, repeated, chance } = noise;
    const who =
      repeated === steps
        ? "the candidate differs from itself"
        : "the old definition differs from its own record";
    const odds = chance < 0.001 ? "p < 0.001" : `p = ${chance.toFixed(3)}`;
    lines.push(
      `Noise: asked again, ${who} in ${changed} steps (${percent(changed, steps)}). Test of the difference: ${odds}.`,
    );
    for (const { kind, of, candidate, baseline } of noise.aspects
      .filter((one) => one.exceeded)
      .slice(0, SHOWN))
      lines.push(
        `Beyond the noise: ${DIFFERENCES[kind].toLowerCase()}, ${shorten(oneLine(of)) || "in total"}: ${plural(candidate, "step")}, against ${baseline} by chance.`,
      );
    if (repeated > 0 && repeated < steps)
      lines.push(
        `In ${repeated} steps without a recorded definition, the candidate was compared with itself.`,
      );
  } else if (counts.changed > 0)
    lines.push("Models vary. Add --noise to learn how much of this is chance.");
  if (counts.unjudged > 0)
    lines.push(
      `The text of ${plural(counts.unjudged, "step")} was not compared. Add --judge <model> to learn whether other words mean another answer.`,
    );
  if (refused.recorded > 0)
    lines.push(
      `Steps with a refused call: ${refused.recorded}. The candidate repeats it in ${refused.repeated}.`,
    );
  return [...lines, ...reasonLines(reasons), ...(stopped ? [STOPS[stopped]] : [])];
}

/** Says which steps were not replayed, or not exactly. */
export function reasonLines({ failed, skipped, caveats }: Report["reasons"]): string[] {
  const groups = { Failed: failed, Skipped: skipped, "Not the exact prompt": caveats };
  return Object.entries(groups).flatMap(([label, counts]) =>
    Object.entries(counts).map(
      ([why, count]) => `${label} (${plural(count, "step")}): ${shorten(oneLine(why), 300)}`,
    ),
  );
}

export function printReport(report: Report, findings: Findings): void {
  const { counts, recordedUsd, candidateUsd, spentUsd, unpriced, reused } = report;
  print(
    oneLine(
      `Replay of ${report.assistant} against ${report.candidate}. Conversations: ${report.conversations}.`,
    ),
  );
  const kinds = (Object.keys(DIFFERENCES) as (keyof typeof DIFFERENCES)[]).filter(
    (one) => counts[one] > 0,
  );
  const rows = kinds.map((one) => [
    DIFFERENCES[one],
    String(counts[one]),
    percent(counts[one], counts.replayed),
  ]);
  if (rows.length > 0) {
    print("");
    printTable(["RESULT", "STEPS", "SHARE"], rows);
  }
  for (const finding of findings.sorted(SHOWN))
    if (isChange(finding.difference)) printFinding(finding);
  if (counts.changed > SHOWN)
    print(`\nand ${counts.changed - SHOWN} more: --html and --json have them`);
  print(`\n${paint("bold", `${headline(report)}.`)}`);
  for (const line of remarks(report)) print(line);
  print(
    `These steps cost ${dollars(candidateUsd ?? undefined)} with the candidate (recorded: ${dollars(recordedUsd ?? undefined)}). Spent: ${dollars(spentUsd, unpriced)}.`,
  );
  if (reused > 0)
    note(`${reused} answers are from an earlier run of this command. --fresh discards them.`);
}

/** Prints one object. Its findings are written one by one, so they are never all in memory. */
export async function printJsonReport(
  report: Figures,
  findings: Iterable<unknown>,
  field = "steps",
): Promise<void> {
  async function* lines() {
    yield `${jsonOf({ verdict: verdictOf(report), ...report }).slice(0, -1)},"${field}":[`;
    let comma = "";
    for (const finding of findings) {
      yield comma + jsonOf(finding);
      comma = ",";
    }
    yield "]}";
  }
  await printLines(lines());
}

function printFinding({ conversation, number, risks, recorded, candidate, turn }: Finding): void {
  const place = oneLine(`${conversation.id}, turn ${turn.slice(0, 8)}, step ${number}`);
  print(
    `\n${[paint("bold", place), ...risks.map((one) => paint("yellow", RISKS[one]))].join("  ")}`,
  );
  print(`  - ${inBrief(recorded)}\n  + ${inBrief(candidate)}`);
}

function inBrief({ text, calls, cutOff }: Decision): string {
  const made = calls.map(({ name, input }) => `${name}(${JSON.stringify(input)})`).join(", ");
  return shorten(oneLine(made || `"${text}"`), 140) + (cutOff ? " (cut off)" : "");
}

/** Returns the exit code. The paid answers of an incomplete replay are kept for the next run. */
export function conclude(report: Figures, paid: PaidAnswers): number {
  const verdict = verdictOf(report);
  paid.isFinished = verdict !== "incomplete";
  if (!paid.isFinished && report.counts.replayed > 0 && statSync(paid.path).size > 0)
    note(`The paid answers are kept in ${paid.path}.`);
  return verdict === "changed" || !paid.isFinished ? EXIT.failed : EXIT.ok;
}
