import type { Execution } from "@plexus/mesh";
import { dollars } from "../terminal/dollars.ts";
import { oneLine, paint, plural, print, shorten } from "../terminal/output.ts";
import { onlyIn, type Decision } from "./comparing/difference.ts";
import { EVENT_KINDS, type EventAspect } from "./comparing/event-difference.ts";
import { callsIn, decidedIn } from "./comparing/result-difference.ts";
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
  /** Those that have called no model through `plexus/llm`. `spentUsd` lacks what they have cost. */
  readonly unmeasured: readonly string[];
  /** The records of earlier events have expired. An ISO time, or null if they never expire. */
  readonly recordsSince: string | null;
}

const WITH_EXAMPLE = 10;

export function printEventReport(report: EventReport, findings: EventFindings): void {
  print(oneLine(`Replay of ${report.listener} against ${report.candidate}.`));
  for (const [at, change] of report.changes.entries()) {
    print(`\n${paint("bold", titleOf(change, report))}`);
    const [example] = at < WITH_EXAMPLE ? findings.examplesOf(change) : [];
    if (example === undefined) continue;
    const [before, after] = sidesOf(example, change);
    const [old, now] = [briefly(before, change), briefly(after, change)];
    print(`  ${placeOf(example, change)}\n  - ${around(old, now)}\n  + ${around(now, old)}`);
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
      const [old, now] = sidesOf(one, change);
      return markup`<details class="note"${at === 0 && markup` open`}><summary>${placeOf(one, change)}</summary>
<pre>${shorten(JSON.stringify(one.input), 2_000)}</pre><div class="sides">
<section class="old"><h3>Recorded</h3>${side(old, now)}</section>
<section class="new"><h3>Candidate</h3>${side(now, old)}</section></div></details>`;
    });
    yield markup`<article><h2>${titleOf(change, report)}</h2>${examples}</article>`.source;
  }
  yield "<footer>Nothing was sent to the mesh. --json lists all changed events.</footer></main></body></html>";
}

function headlineOf(report: EventReport): string {
  const left = report.counts.skipped + report.counts.failed;
  const found = headline(report, report.unit) + (left > 0 ? `; ${left} could not be compared` : "");
  const hasAsked = report.ran.length > 0 || report.spentUsd > 0 || report.unpriced;
  return hasAsked || report.counts.replayed === 0 ? found : `${found}. No model was asked`;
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
  unmeasured,
  recordsSince,
}: EventReport): string[] {
  const groups = {
    Failed: reasons.failed,
    Skipped: reasons.skipped,
    "Not compared": reasons.caveats,
  };
  const lines = Object.entries(groups).flatMap(([label, all]) =>
    Object.entries(all).map(([why, count]) => `${label} (${count}): ${shorten(oneLine(why), 300)}`),
  );
  if (counts.missed > 0 && recordsSince)
    lines.push(`The records reach back to ${recordsSince}. Choose later events with --since.`);
  if (counts.unjudged > 0)
    lines.push("Add --judge <model> to learn whether other words mean another answer.");
  if (ran.length === 0)
    lines.push("No effect has run. To try a changed prompt, name its effect in --run.");
  else if (!noise && counts.changed > 0)
    lines.push("Models vary. Add --noise to learn how much of this is chance.");
  if (stopped) lines.push(STOPS[stopped]);
  if (reused > 0) lines.push(`${reused} answers are from an earlier run. --fresh discards them.`);
  const spent = dollars(spentUsd, unpriced);
  if (unmeasured.length === 0) return [...lines, `Spent: ${spent}.`];
  const rest = spentUsd > 0 || unpriced ? ` Other calls: ${spent}.` : "";
  return [
    ...lines,
    `Spent: not measured, because ${unmeasured.join(", ")} made no call through plexus/llm.${rest}`,
  ];
}

function placeOf({ event, aspects }: EventFinding, { of }: EventAspect): string {
  const reason = aspects.find((one) => one.of === of)?.reason;
  return oneLine(`event ${event.id}, key ${event.key}${reason ? `. The judge: ${reason}` : ""}`);
}

function isAboutCalls({ of }: EventAspect): boolean {
  return of.startsWith("call ");
}

/** The parts of the two executions that a change is about. */
function sidesOf({ recorded, candidate }: EventFinding, change: EventAspect): [Decision, Decision] {
  const [old, now] = [decisionOf(recorded, change), decisionOf(candidate, change)];
  const shown = (one: Decision, other: Decision): Decision => {
    const calls = isAboutCalls(change) && change.kind !== "order" ? onlyIn(one, other) : one.calls;
    return { text: calls.length === 0 ? one.text || "nothing" : "", calls };
  };
  return [shown(old, now), shown(now, old)];
}

function decisionOf({ actions, results = [], error }: Execution, change: EventAspect): Decision {
  const { kind, of } = change;
  if (kind === "failure") return { text: error?.message ?? "succeeds", calls: [] };
  if (isAboutCalls(change)) return callsIn({ turns: results.flatMap(({ turns = [] }) => turns) });
  const decided = results.flatMap((one) => [
    { name: `run ${one.name}`, key: "", value: decidedIn(one) },
    ...(one.approvals ?? []).map((tool) => ({ name: `ask before ${tool}`, key: "", value: tool })),
  ]);
  const calls = [...actions, ...decided]
    .filter(({ name }) => of === name || of.startsWith(`${name}: `))
    .map(({ name, key, value }) => ({ name, input: key ? { key, value } : { value } }));
  return { text: "", calls };
}

function briefly({ text, calls }: Decision, change: EventAspect): string {
  const shown = calls.map(({ name, input }) =>
    isAboutCalls(change) ? `${name}(${JSON.stringify(input)})` : JSON.stringify(input),
  );
  return oneLine(text || shown.join(", "));
}

/** Shortens a text to the part where it begins to differ from another. */
function around(text: string, other: string): string {
  const from = text.split("").findIndex((one, at) => one !== other[at]) - 80;
  return shorten(from > 0 ? `…${text.slice(from)}` : text, 200);
}
