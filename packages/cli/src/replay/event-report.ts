import type { Execution } from "@plexus/mesh";
import { dollars } from "../terminal/dollars.ts";
import { oneLine, paint, plural, print, shorten } from "../terminal/output.ts";
import type { Decision } from "./comparing/difference.ts";
import { EVENT_KINDS, type EventAspect } from "./comparing/event-difference.ts";
import type { EventFinding, EventFindings } from "./event-findings.ts";
import { markup } from "./markup.ts";
import { pageStart, side } from "./page.ts";
import { STOPS, headline, verdictOf, type Report } from "./report.ts";

/** The result of a listener's replay, without its events. `--json` prints it. */
export interface EventReport
  extends
    ReturnType<EventFindings["summary"]>,
    Pick<Report, "candidate" | "stopped" | "spentUsd" | "unpriced" | "reused"> {
  readonly listener: string;
  /** The names of the effects that have run again. */
  readonly ran: readonly string[];
}

const WITH_EXAMPLE = 10;

export function printEventReport(report: EventReport, findings: EventFindings): void {
  print(oneLine(`Replay of ${report.listener} against ${report.candidate}.`));
  for (const [at, change] of report.changes.entries()) {
    print(`\n${paint("bold", titleOf(change, report))}`);
    const [example] = at < WITH_EXAMPLE ? findings.examplesOf(change) : [];
    if (example === undefined) continue;
    const [old, now] = [briefly(example.recorded, change), briefly(example.candidate, change)];
    print(`  ${placeOf(example)}\n  - ${around(old, now)}\n  + ${around(now, old)}`);
  }
  print(`\n${paint("bold", `${headlineOf(report)}.`)}`);
  for (const line of remarks(report)) print(line);
}

/** The report as one HTML file, with some examples of each change. */
export async function* eventPageLines(
  report: EventReport,
  findings: EventFindings,
): AsyncGenerator<string, void> {
  yield markup`${pageStart(report.listener)}<header class="${verdictOf(report)}">
<p class="about">Replay of <b>${report.listener}</b> against <b>${report.candidate}</b></p>
<h1>${headlineOf(report)}</h1></header>
<ul class="remarks">${remarks(report).map((line) => markup`<li>${line}</li>`)}</ul>`.source;
  for (const change of report.changes) {
    const examples = findings.examplesOf(change).map((one, at) => {
      const [old, now] = [decisionOf(one.recorded, change), decisionOf(one.candidate, change)];
      return markup`<details class="note"${at === 0 && markup` open`}><summary>${placeOf(one)}</summary>
<pre>${shorten(JSON.stringify(one.input), 2_000)}</pre><div class="sides">
<section class="old"><h3>Recorded</h3>${side(old, now)}</section>
<section class="new"><h3>Candidate</h3>${side(now, old)}</section></div></details>`;
    });
    yield markup`<article><h2>${titleOf(change, report)}</h2>${examples}</article>`.source;
  }
  yield "<footer>Nothing was sent. --json lists all changed events.</footer></main></body></html>";
}

function headlineOf(report: EventReport): string {
  const left = report.counts.skipped + report.counts.failed;
  return headline(report, report.unit) + (left > 0 ? `; ${left} could not be compared` : "");
}

function titleOf(
  { kind, of, count }: EventReport["changes"][number],
  { noise, unit }: EventReport,
): string {
  const tested = noise?.aspects.find((one) => one.kind === kind && one.of === of);
  const chance = tested
    ? `, ${tested.exceeded ? "beyond" : "not proven beyond"} the noise of ${tested.baseline}`
    : "";
  return oneLine(`${EVENT_KINDS[kind]}: ${of} (${plural(count, unit)}${chance})`);
}

function remarks({
  reasons,
  counts,
  noise,
  stopped,
  spentUsd,
  unpriced,
  reused,
  ran,
}: EventReport): string[] {
  const groups = {
    Failed: reasons.failed,
    Skipped: reasons.skipped,
    "Not compared": reasons.caveats,
  };
  const lines = Object.entries(groups).flatMap(([label, all]) =>
    Object.entries(all).map(([why, count]) => `${label} (${count}): ${shorten(oneLine(why), 300)}`),
  );
  if (ran.length === 0)
    lines.push("No effect has run. To try a changed prompt, name its effect in --run.");
  else if (!noise && counts.changed > 0)
    lines.push("Models vary. Add --noise to learn how much of this is chance.");
  if (stopped) lines.push(STOPS[stopped]);
  if (reused > 0) lines.push(`${reused} answers are from an earlier run. --fresh discards them.`);
  return [...lines, `Spent: ${dollars(spentUsd, unpriced)}.`];
}

function placeOf({ event }: EventFinding): string {
  return oneLine(`event ${event.id}, key ${event.key}`);
}

/** The part of an execution that a change is about. */
function decisionOf({ actions, error }: Execution, { kind, of }: EventAspect): Decision {
  if (kind === "failure") return { text: error?.message ?? "succeeds", calls: [] };
  const calls = actions
    .filter(({ name }) => of === name || of.startsWith(`${name}: `))
    .map(({ name, key, value }) => ({ name, input: key ? { key, value } : { value } }));
  return { text: calls.length === 0 ? "nothing" : "", calls };
}

function briefly(execution: Execution, change: EventAspect): string {
  const { text, calls } = decisionOf(execution, change);
  return oneLine(text || calls.map(({ input }) => JSON.stringify(input)).join(", "));
}

/** Shortens a text to the part where it begins to differ from another. */
function around(text: string, other: string): string {
  const from = text.split("").findIndex((one, at) => one !== other[at]) - 80;
  return shorten(from > 0 ? `…${text.slice(from)}` : text, 200);
}
