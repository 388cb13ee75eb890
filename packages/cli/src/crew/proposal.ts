import { join } from "node:path";
import type { Proposal, Terms } from "@plexus/crew";
import { paint, some } from "../terminal/output.ts";
import {
  describeCost,
  count,
  describeLimit,
  outputLines,
  prose,
  row,
  withheldLines,
} from "./format.ts";

/** Formats the terms of a run, which the user reads before anything is spent. */
export function termsLines(terms: Terms): string[] {
  const { repository, uncommitted, commands } = terms;
  const rules = (passed: boolean): string[] =>
    terms.rules.filter((file) => file.passed === passed).map(({ path }) => path);
  return [
    row(terms.resumed ? "Resuming" : "Request", terms.request),
    ...terms.followUps.map((text) => row("Follow-up", text)),
    row("Folder", `${join(repository.root, repository.prefix)} at ${repository.base.slice(0, 8)}`),
    ...(uncommitted.length > 0
      ? [row("Not seen", `what you have not committed: ${some(uncommitted)}`)]
      : []),
    row("Model", `${terms.model} may read ${count(terms.files, "file")}`),
    ...withheldLines(terms),
    ...(rules(true).length > 0 ? [row("Rules", some(rules(true)))] : []),
    ...rules(false).map((path) =>
      row(
        "Warning",
        `Agents do not get ${path}: it is over 512 KiB, or a link to no committed document.`,
      ),
    ),
    row("Limit", `${describeLimit(terms.limit)}, the plan included`),
    row("Tests", commands.join("; ") || "none: name a command with --test"),
    row("Sandbox", terms.sandbox),
    "",
  ];
}

function taskLines({ agent, title, details, files, after }: Proposal["tasks"][number]): string[] {
  return [
    `  ${paint("cyan", agent)}  ${prose(title)}${after.length > 0 ? ` (after ${some(after)})` : ""}`,
    ...[details, some(files)].filter(Boolean).map((text) => paint("dim", `    ${prose(text)}`)),
  ];
}

/** The plan and its price. */
export function proposalLines({
  summary,
  tasks,
  before,
  estimate,
  spent,
  limit,
}: Proposal): string[] {
  const isTight =
    (estimate.usd ?? 0) + (spent.usd ?? 0) > (limit.usd ?? Infinity) ||
    estimate.tokens + spent.tokens > (limit.tokens ?? Infinity);
  return [
    "",
    row("Plan", summary),
    ...tasks.filter(({ state }) => state === "open").flatMap(taskLines),
    ...before
      .filter(({ status }) => status !== "passed")
      .flatMap(({ command, status, output }) =>
        [
          row(
            "Warning",
            `${command} ${status} before any change. If it passes for you, see --with, --env, --network and --test-timeout.`,
          ),
        ].concat(outputLines(output)),
      ),
    row(
      "Price",
      `roughly ${describeCost(estimate)}, guessed from the files' sizes; the plan took ${describeCost(spent)}`,
    ),
    row("Limit", `${describeLimit(limit)}${isTight ? ": that may not be enough" : ""}`),
    "",
  ];
}
