import { posix } from "node:path";
import { truncate } from "@plexus/core";
import type { CrewContext } from "./crew-context.ts";

/** If all subfolder rules together have at most this many characters, every agent gets all of them. */
const SUBFOLDER_RULES = 40_000;

/** The start of every agent's prompt: the request, the project's own rules, and the plan if there is one. */
export function briefing(crew: CrewContext): string {
  const { request, followUps = [], tasks } = crew.record;
  const plan = tasks.map(
    ({ agent, title, state }) => `- ${agent}: ${title}${state === "failed" ? " (failed)" : ""}`,
  );
  return paragraphs(
    `The request:\n${request}`,
    ...followUps.map(
      (text) => `The person has added this, and it overrides what is above:\n${text}`,
    ),
    ...rulesInWords(crew),
    plan.length > 0 && `The crew's plan:\n${plan.join("\n")}`,
  );
}

/** Formats the project's rule files for a prompt. Each file is either included whole or only named, never truncated. */
function rulesInWords({ rules, record: { repository, tasks } }: CrewContext): string[] {
  const files = tasks.flatMap((task) => task.files.map((path) => posix.normalize(path)));
  const areFew =
    rules.reduce((sum, { scope, text = "" }) => sum + (scope ? text.length : 0), 0) <=
    SUBFOLDER_RULES;
  const words = rules.map(({ path, scope, text }) => {
    if (text === undefined) return `The project has rules in ${path} that cannot be shown to you.`;
    if (scope === "") return `The project's rules, from ${path}:\n${text}`;
    const own = path.slice(repository.prefix.length);
    return areFew || files.some((file) => file.startsWith(scope))
      ? `The rules for files in ${scope}, from ${own}:\n${text}`
      : `Read ${own} before you work on a file in ${scope}.`;
  });
  return repository.prefix && words.length > 0
    ? [
        `You work in the folder ${repository.prefix} of the repository: your paths begin there.`,
        ...words,
      ]
    : words;
}

export function paragraphs(...texts: (string | false | undefined)[]): string {
  return texts.filter(Boolean).join("\n\n");
}

export function cut(text: string, length: number): string {
  return truncate(text, length, " … (cut here)");
}
