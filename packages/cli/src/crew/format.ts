import type { Conflict, Cost, Terms } from "@plexus/crew";
import { oneLine, paint, shorten, some, uptime } from "../terminal/output.ts";

const DECISIONS: Record<Conflict["decision"], string> = {
  open: "the same lines, not decided yet",
  reread: "the agent had only read it, and was shown the change before it could commit",
  lines: "different lines, merged",
  model: "the same lines, merged by the model with both changes kept",
  mine: "the same lines; the agent saw both and kept its own",
  theirs: "the same lines; the agent saw both and took the other's",
  both: "the same lines; the agent saw both and joined them",
  refused: "the commit was refused, and the agent shown what had changed",
  overwritten: "overwritten",
};

export function describeDecision({ decision, tests }: Conflict): string {
  return `${DECISIONS[decision]}${tests ? ` (tests ${tests})` : ""}`;
}

export function count(n: number, thing: string): string {
  return `${n.toLocaleString("en-US")} ${thing}${n === 1 ? "" : "s"}`;
}

export function describeCost({ usd, tokens }: Cost): string {
  return usd === null
    ? `${count(tokens, "token")} (price unknown)`
    : `${dollars(usd)} (${count(tokens, "token")})`;
}

export function describeLimit({ usd, tokens, ms }: Terms["limit"]): string {
  return [usd && dollars(usd), tokens && count(tokens, "token"), uptime(ms / 1_000)]
    .filter(Boolean)
    .join(" and ");
}

export function withheldLines({ withheldFiles }: Terms): string[] {
  if (withheldFiles.length === 0) return [];
  return [row("Withheld", some(withheldFiles.map(({ path, why }) => `${path} (${why})`)))];
}

export function row(label: string, text: string): string {
  return `${paint("bold", label.padEnd(10))} ${prose(text)}`;
}

/** A model's or a person's text, on one line. */
export function prose(text: string): string {
  return oneLine(text.trim().replaceAll(/(?<!\s)\s*\n\s*/g, " "));
}

/** Formats the last lines of a command's output. */
export function outputLines(output: string): string[] {
  const lines = output.split("\n").filter((line) => line.trim() !== "");
  const gap = lines.length > 12 ? ["… (earlier lines are left out)"] : [];
  return [...gap, ...lines.slice(-12)].map((line) =>
    paint("dim", `    ${shorten(oneLine(line.replaceAll("\t", "  ").trimEnd()), 160)}`),
  );
}

function dollars(usd: number): string {
  return `$${usd.toFixed(usd > 0 && usd < 0.1 ? 4 : 2)}`;
}
