import { isMeshError, type ConversationEntry, type ToolResultEntry } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import { ORIGINAL } from "../formats/neutral-message.ts";
import { jobInReceipt } from "../log/jobs.ts";
import { transferTool } from "../tool-list.ts";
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
  readonly onWithheld?: (warning: string) => void;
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
  const byTransfer = await teamOf(site, opened);
  const team = [...byTransfer.values()];
  const originals = entries.flatMap((entry) => ORIGINAL.in(entry) ?? []);
  const fromPage = new Set(
    originals.flatMap(({ id, original }) => (original?.format === "ui" ? id : [])),
  );
  let current = team[0]!;
  const speakers = new Map<ConversationEntry, ImportedTools>();
  for (const one of results) {
    speakers.set(one, current);
    current = byTransfer.get(one.call.name) ?? current;
  }
  const forModel = new Map<ConversationEntry, unknown>();
  for (const { converting, convert } of team) {
    const own = results.filter((one) => !forModel.has(one) && converting.includes(one.call.name));
    // The other formats hold what a model has read. `fullOutput` makes an export mark that, so that it is not converted twice.
    for (const one of own) forModel.set(one, one.output);
    const raw = own.filter(({ turn }) => fromPage.has(turn));
    const apply = async (some: typeof raw) => {
      if (some.length === 0) return;
      const outputs = await convert(
        some.map(({ call, output }) => ({
          tool: call.name,
          toolCallId: call.id,
          input: call.input,
          output,
        })),
      );
      for (const [at, one] of some.entries()) forModel.set(one, outputs[at]);
    };
    // If the speaker has a plain tool of the same name, a result that this function cannot read is that tool's.
    const doubtful = new Set(raw.filter((one) => speakers.get(one)!.plain.includes(one.call.name)));
    await apply(raw.filter((one) => !doubtful.has(one)));
    for (const one of doubtful)
      await apply([one]).catch((error: unknown) => {
        if (!isMeshError(error, "INVALID_INPUT")) throw error;
      });
  }
  const problems = team.flatMap(({ problem }) => problem ?? []);
  const unknown = results.filter((one) => {
    const [{ name }, speaker] = [one.call, speakers.get(one)!];
    // A speaker whose tools could not be read may have its own tool under a name that another assistant uses too.
    const owners = speaker.problem && !byTransfer.has(name) ? [speaker] : team;
    return (
      fromPage.has(one.turn) &&
      !forModel.has(one) &&
      !owners.some((tools) => isPlainIn(tools, name))
    );
  });
  if (problems.length > 0 && unknown.length > 0) {
    for (const one of unknown) forModel.set(one, WITHHELD);
    const names = [...new Set(unknown.map(({ call }) => call.name))].join(", ");
    const warning = `the imported results of ${names} are withheld from the model, because these tools may have a toModelOutput. ${problems.join(" ")}`;
    site.log.warn({ assistant: site.assistant.name, conversation: site.thread }, warning);
    site.onWithheld?.(warning);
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

function isPlainIn({ plain, agents }: ImportedTools, tool: string): boolean {
  return plain.includes(tool) || agents.some((one) => tool.startsWith(`${one}_`));
}

/** The tools of an assistant and of those that it may hand the conversation to, by the name of the tool that hands it to each. */
async function teamOf(
  site: TeamSite,
  opened: AsyncDisposableStack,
): Promise<Map<string, ImportedTools>> {
  const { mesh, definitions = [], home = site.assistant.name } = site;
  const defined = new Set([site.assistant, ...definitions]);
  for (const { handoffs = [] } of defined)
    for (const one of handoffs) if ("kind" in one) defined.add(one);
  const team = new Map<string, ImportedTools>();
  const names = new Set([site.assistant.name, home]);
  for (const name of names) {
    const assistant = [...defined].find((one) => one.name === name);
    let tools: ImportedTools;
    if (assistant) tools = await definedTools({ ...site, assistant }, opened);
    else if (mesh) tools = await hostedTools(mesh, site, name);
    else tools = unreadTools(`Export assistant ${name} from the candidate's module.`);
    team.set(transferTool(name), tools);
    for (const next of tools.handoffs) names.add(next);
  }
  return team;
}
