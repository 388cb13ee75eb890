import { MeshError, quote, type ConversationEntry } from "@plexus/core";
import { exported } from "../formats/export.ts";
import { importText } from "../formats/import.ts";
import type { Json, MessageFormat } from "../formats/neutral-message.ts";
import { isUnfinished } from "../log/copy.ts";
import { branchBackwards, entriesOf } from "./backwards.ts";
import type { Source } from "./source.ts";
import { ownJobs } from "../log/jobs.ts";
import { readState } from "../log/state.ts";

/** Options of `fork`: where the copy ends, and its id. */
export interface ForkOptions {
  /** The id of a user message. The fork contains everything before that message. Default: the whole conversation. */
  readonly before?: string | undefined;
  /** The id of the new conversation. Repeating a fork with the same id changes nothing. Default: a new id. */
  readonly id?: string | undefined;
}

/** How a conversation is exported. */
export interface ExportOptions {
  /** The format of the exported messages: the AI SDK's `UIMessage`s or OpenAI's chat messages. Default `"ui"`. */
  readonly format?: MessageFormat | undefined;
}

/** Throws `INVALID_INPUT` for a misspelled option. A fork without its `before` would copy too much. */
export function assertOptions(method: string, options: unknown, known: readonly string[]): void {
  const isObject = typeof options === "object" && options !== null;
  const unknown = isObject ? Object.keys(options).find((key) => !known.includes(key)) : options;
  if (unknown === undefined) return;
  const text = `${method}() takes { ${known.join(", ")} }, and not ${quote(unknown)}.`;
  throw new MeshError("INVALID_INPUT", text);
}

/** See `Conversation.import`. */
export async function importInto(
  source: Source,
  messages: readonly unknown[],
  options: { readonly context?: unknown },
): Promise<void> {
  assertOptions("import", options, ["context"]);
  const text = importText(messages);
  if (messages.length === 0) return;
  const input = { messages: text, ...options };
  const warning = await source.sendCommand("import", input);
  if (warning)
    source.mesh.log.warn(
      { assistant: source.assistant, conversation: source.thread },
      `${warning} Repeating the import restores them only in a new or deleted conversation.`,
    );
}

/** See `Conversation.export`. */
export async function exportFrom(source: Source, options: ExportOptions): Promise<Json[]> {
  assertOptions("export", options, ["format"]);
  const entries: { event: ConversationEntry }[] = await Array.fromAsync(branchBackwards(source));
  entries.reverse();
  const events = isUnfinished(entries) ? [] : entries.map(({ event }) => event);
  return exported([...events, ...(await resultsOffBranch(source, events))], options.format ?? "ui");
}

/** An edit that 0.4.0 has stored abandons the entry with a job's result even if the job stays. The state still has its position. */
async function resultsOffBranch(source: Source, branch: readonly ConversationEntry[]) {
  const jobs = branch.filter((one) => one.type === "job");
  if (jobs.length === 0) return [];
  const found = new Set(jobs.flatMap(({ job, change }) => (change?.result ? job.id : [])));
  const positions = ownJobs(readState(await source.store.read(source.thread))).flatMap(
    ({ job, resultAt }) => (resultAt && !found.has(job.id) ? resultAt[1] : []),
  );
  return Array.fromAsync(entriesOf(source, positions), ({ event }) => event);
}
