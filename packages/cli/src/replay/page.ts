import type { LabelledCall } from "@plexus/assistant";
import { canonicalJson, truncate } from "@plexus/core";
import { KINDS, RISKS, onlyIn, type Decision } from "./comparing/difference.ts";
import type { Line } from "./excerpt.ts";
import type { Finding, Findings } from "./findings.ts";
import { Markup, markup } from "./markup.ts";
import { STYLE } from "./page-style.ts";
import { DIFFERENCES, headline, percent, remarks, verdictOf, type Report } from "./report.ts";

/** Maximum number of changed steps in the HTML report, since more would slow the browser down. `--json` lists all. */
const MAX_STEPS = 500;
const MAX_CHARACTERS = 8_000;
const SPEAKERS = { user: "User", assistant: "Assistant", tool: "Result", system: "System" };

/** The report as one HTML file. It has no script and loads nothing, and its policy forbids both. */
export async function* pageLines(report: Report, findings: Findings): AsyncGenerator<string, void> {
  yield top(report).source;
  for (const finding of findings.sorted(MAX_STEPS)) yield card(finding).source;
  const more = report.counts.replayed - report.counts.same - MAX_STEPS;
  yield markup`<footer>${more > 0 && `${more} less risky steps are not shown. --json lists them. `}Each step was replayed by itself, on the recorded conversation before it. No tool has run.</footer></main></body></html>`
    .source;
}

const filter = (id: string, label: string, count: number) =>
  markup`<label class="${id}"><input type="radio" name="show" id="${id}"${id === "all" && markup` checked`}>${label} <b>${count}</b></label>`;

function top(report: Report): Markup {
  const { assistant, candidate, conversations, counts, noise, recordedUsd, candidateUsd } = report;
  const { replayed, changed, risky } = counts;
  const kinds = KINDS.filter((kind) => counts[kind] > 0);
  return markup`${pageStart(assistant)}
<header class="${verdictOf(report)}">
<p class="about">Replay of <b>${assistant}</b> against <b>${candidate}</b> · ${conversations.toLocaleString("en-US")} ${conversations === 1 ? "conversation" : "conversations"}</p>
<h1>${headline(report)}</h1></header>
<dl class="figures">
${figure("Changed", percent(changed, replayed), `${changed} of ${replayed} steps`)}
${noise ? figure("Noise", percent(noise.changed, noise.steps), "changed by chance alone") : figure("Noise", "–", "not measured")}
${figure("Risky", String(risky), "touch approvals or refusals")}
${figure("Cost", money(candidateUsd), costChange(recordedUsd, candidateUsd))}
</dl>
<div class="bar" aria-hidden="true">${[...kinds, "same" as const].map((kind) => markup`<i class="${kind}" style="flex:${counts[kind]}"></i>`)}</div>
<ul class="remarks">${remarks(report).map((line) => markup`<li>${line}</li>`)}</ul>
${
  kinds.length > 0 &&
  markup`<nav aria-label="Show steps">${filter("all", "All", replayed - counts.same)}${risky > 0 && filter("risky", "Risky", risky)}${kinds.map((kind) => filter(kind, DIFFERENCES[kind], counts[kind]))}</nav>`
}`;
}

export function pageStart(name: string): Markup {
  return markup`<!doctype html>
<html lang="en"><head><meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Replay of ${name}</title><style>${new Markup(STYLE)}</style></head><body><main>`;
}

function figure(name: string, value: string, remark: string): Markup {
  return markup`<div><dt>${name}</dt><dd>${value}</dd><dd>${remark}</dd></div>`;
}

function money(usd: number | null): string {
  return usd === null ? "unpriced" : `$${usd.toFixed(usd >= 0.1 ? 2 : 4)}`;
}

function costChange(recorded: number | null, candidate: number | null): string {
  if (!recorded || candidate === null) return "of these steps, with the candidate";
  const change = Math.round(100 * (candidate / recorded - 1));
  return `${change < 0 ? "−" : "+"}${Math.abs(change)} % against ${money(recorded)}`;
}

function card(finding: Finding): Markup {
  const { conversation, turn, number, definition, feedback, difference, reason, risks } = finding;
  const { before, recorded, candidate, baseline, caveats } = finding;
  const { tenant, user, id } = conversation;
  const version = definition?.version === undefined ? "" : ` · ${definition.version}`;
  const asked = Math.max(
    0,
    before.findLastIndex(({ role }) => role === "user"),
  );
  const notes = [
    reason && `Judge: ${reason}`,
    feedback &&
      `The user rated this turn ${feedback.rating}${feedback.comment ? `: ${feedback.comment}` : "."}`,
    baseline?.difference === difference && "The baseline varies in this step too.",
    ...caveats.map((one) => `Not the exact prompt: ${one}.`),
  ];
  return markup`<article class="${difference}${risks.length > 0 && " risky"}">
<h2><span class="kind">${DIFFERENCES[difference]}</span>${risks.map((risk) => markup`<span class="risk">${RISKS[risk]}</span>`)}<small title="Turn ${turn}">${[tenant, user, id].filter(Boolean).join(" / ")} · turn ${turn.slice(0, 8)} · step ${number}</small></h2>
<div class="before">${asked > 0 && markup`<details><summary>Earlier messages</summary>${before.slice(0, asked).map(said)}</details>`}${before.slice(asked).map(said)}</div>
<div class="sides"><section class="old"><h3>Recorded${version}</h3>${side(recorded, candidate)}</section><section class="new"><h3>Candidate</h3>${side(candidate, recorded)}</section></div>
${notes.map((one) => one && markup`<p class="note">${one}</p>`)}</article>`;
}

function said({ role, text }: Line): Markup {
  return markup`<p class="${role}"><b>${SPEAKERS[role]}</b><span dir="auto">${text}</span></p>`;
}

export function side(own: Decision, other: Decision): Markup {
  const [changed, others] = [onlyIn(own, other), onlyIn(other, own)];
  const calls = own.calls.map((call) => {
    const counterpart = changed.includes(call)
      ? others.find(({ name }) => name === call.name)
      : call;
    return callBox(call, counterpart);
  });
  const isEmpty = own.text === "" && calls.length === 0;
  return markup`${own.text !== "" && markup`<p dir="auto">${cut(own.text)}</p>`}${calls}${isEmpty && markup`<p class="none">No text and no call</p>`}${own.cutOff && markup`<p class="none">Cut off at the limit of tokens</p>`}`;
}

/** Marks the lines of the input that the other side's call lacks, or the name if that side has no such call. */
function callBox(
  { name, input, approval, refused }: LabelledCall,
  other: LabelledCall | undefined,
): Markup {
  const known = other && new Set(linesOf(other.input).map(withoutComma));
  const lines = linesOf(input).map((line) =>
    known?.has(withoutComma(line)) === false
      ? markup`<mark>${line}</mark>`
      : markup`<span>${line}</span>`,
  );
  const status = refused
    ? `refused${refused.reason ? `: ${refused.reason}` : ""}`
    : approval && (approval === "needed" ? "needs approval" : "may need approval");
  return markup`<div class="call${!other && " only"}"><p><code>${name}</code>${status && markup`<em>${status}</em>`}</p><pre>${lines}</pre></div>`;
}

function linesOf(input: unknown): string[] {
  const lines = cut(JSON.stringify(JSON.parse(canonicalJson(input ?? {})), null, 2)).split("\n");
  const isObject = lines[0] === "{" && lines.at(-1) === "}";
  return isObject ? lines.slice(1, -1).map((line) => line.slice(2)) : lines;
}

function withoutComma(line: string): string {
  return line.replace(/,$/, "");
}

function cut(text: string): string {
  return truncate(text, MAX_CHARACTERS, " … (--json has the rest)");
}
