import type { DecisionRecord } from "@plexus/core";
import { oneLine, toLine } from "../terminal/output.ts";

const REASONS = {
  "tie-broken": "by the rule for ties",
  judge: "by the judge",
  tie: "a tie",
  "no-quorum": "too few have voted",
  "no-agreement": "no answer has enough votes",
} as const;

/** A question or an answer, on one line. */
export function formatValue(value: unknown): string {
  return oneLine(typeof value === "string" ? value : toLine(value));
}

export function resultOf({ status, value, reason, rule }: DecisionRecord): string {
  if (reason === undefined) return status;
  return `${status === "decided" ? formatValue(value) : status} (${reason === "won" ? rule : REASONS[reason]})`;
}
