import type { ConversationEntry, ToolResultEntry } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import { ORIGINAL } from "../formats/neutral-message.ts";
import { jobInReceipt } from "../log/jobs.ts";
import {
  definedTools,
  hostedTools,
  unreadTools,
  type ImportSite,
  type ImportedTools,
} from "./imported-tools.ts";

/** An import, with the places where it finds the assistants that it knows only by name. */
interface TeamSite extends ImportSite {
  readonly definitions?: readonly Assistant[];
  readonly mesh?: Mesh | undefined;
  /** The assistant that owns the conversation, if that is not `assistant`. */
  readonly home?: string;
}

const WITHHELD = "The call has succeeded. Its result is withheld from you.";

/**
 * Applies the tools' `toModelOutput` to imported results, as the AI SDK's `convertToModelMessages` does. If some tools cannot be read, the
 * results of unknown tools are withheld from the model. Rejects with `INVALID_INPUT`.
 */
export async function withModelOutputs(
  site: TeamSite,
  entries: readonly ConversationEntry[],
): Promise<readonly ConversationEntry[]> {
  const results = entries.filter(isPlainResult);
  if (results.length === 0) return entries;
  await using opened = new AsyncDisposableStack();
  const team = await teamOf(site, opened);
  const originals = entries.flatMap((entry) => ORIGINAL.in(entry) ?? []);
  const fromPage = new Set(
    originals.flatMap(({ id, original }) => (original?.format === "ui" ? id : [])),
  );
  const forModel = new Map<ConversationEntry, unknown>();
  for (const { converting, convert } of team) {
    const own = results.filter((one) => !forModel.has(one) && converting.includes(one.call.name));
    // The other formats hold what a model has read. `fullOutput` makes an export mark that, so that it is not converted twice.
    for (const one of own) forModel.set(one, one.output);
    const raw = own.filter(({ turn }) => fromPage.has(turn));
    if (raw.length === 0) continue;
    const outputs = await convert(
      raw.map(({ call, output }) => ({
        tool: call.name,
        toolCallId: call.id,
        input: call.input,
        output,
      })),
    );
    for (const [at, one] of raw.entries()) forModel.set(one, outputs[at]);
  }
  const problems = team.flatMap(({ problem }) => problem ?? []);
  const known = new Set(team.flatMap(({ converting, plain }) => converting.concat(plain)));
  const agents = team.flatMap((tools) => tools.agents);
  const isKnown = (tool: string) =>
    known.has(tool) || agents.some((one) => tool.startsWith(`${one}_`));
  const unknown = results.filter(({ turn, call }) => fromPage.has(turn) && !isKnown(call.name));
  if (problems.length > 0 && unknown.length > 0) {
    for (const one of unknown) forModel.set(one, WITHHELD);
    const names = [...new Set(unknown.map(({ call }) => call.name))].join(", ");
    site.log.warn(
      { assistant: site.assistant.name, conversation: site.thread },
      `the imported results of ${names} are withheld from the model, because these tools may have a toModelOutput. ${problems.join(" ")}`,
    );
  }
  const converted = (entry: ConversationEntry): ConversationEntry =>
    entry.type === "tool-result" && forModel.has(entry)
      ? { ...entry, output: forModel.get(entry), fullOutput: entry.output }
      : entry;
  return entries.map(converted);
}

/** Whether an entry holds a tool's own output, and no other for the model. A job's receipt holds what the model has read. */
function isPlainResult(entry: ConversationEntry): entry is ToolResultEntry & ConversationEntry {
  if (entry.type !== "tool-result" || entry.failed || "fullOutput" in entry) return false;
  return !/^job-\d+$/.test(jobInReceipt(entry) ?? "") || !("status" in Object(entry.output));
}

/** The tools of an assistant, and of the assistants that it may hand the conversation to. */
async function teamOf(site: TeamSite, opened: AsyncDisposableStack): Promise<ImportedTools[]> {
  const { mesh, definitions = [], home = site.assistant.name } = site;
  const defined = new Set([site.assistant, ...definitions]);
  for (const { handoffs = [] } of defined)
    for (const one of handoffs) if ("kind" in one) defined.add(one);
  const team: ImportedTools[] = [];
  const names = new Set([site.assistant.name, home]);
  for (const name of names) {
    const assistant = defined.values().find((one) => one.name === name);
    if (assistant) team.push(await definedTools({ ...site, assistant }, opened));
    else if (mesh) team.push(await hostedTools(mesh, site, name));
    else team.push(unreadTools(`Export assistant ${name} from the candidate's module.`));
    for (const next of team.at(-1)!.handoffs) names.add(next);
  }
  return team;
}
