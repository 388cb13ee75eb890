import { errorText, type ToolResultEntry } from "@plexus/core";
import type { Meter } from "@plexus/llm";
import type { TurnSetting } from "../context/setting.ts";

/** The assistant and the conversation in which a tool was called. */
export interface ToolSite extends Pick<TurnSetting, "mesh" | "thread" | "about"> {
  readonly assistant: Pick<TurnSetting["assistant"], "name" | "forgettable">;
}

/** The value of the label `tool` for a name that the model has made up. */
export const UNKNOWN_TOOL = "(unknown)";
/** Maximum number of `tool` label values. A live agent, such as an MCP server, can keep offering new names while a host runs. */
const MAX_TOOL_LABELS = 500;
const MAX_LOGGED_NAME = 100;

const labelsInUse = new WeakMap<Meter, Set<string>>();

/** Counts a call. `declined` means that a person, a limit on approvals or a `UserFacingError` has said no, which is not a fault. */
export function countToolCall(
  { mesh: { meter }, assistant: { name: assistant } }: ToolSite,
  name: string,
  outcome: "ok" | "declined" | "failed",
): void {
  const used = labelsInUse.getOrInsertComputed(meter, () => new Set<string>());
  if (used.size < MAX_TOOL_LABELS) used.add(name);
  const tool = used.has(name) ? name : "(other)";
  const calls = meter.counter(
    "plexus_assistant_tool_calls_total",
    "Calls of tools by outcome: ok, declined, failed",
    ["assistant", "tool", "outcome"],
  );
  calls.with({ assistant, tool, outcome }).value++;
}

/**
 * Counts a failed call, and logs its one line.
 * @param thrown the tool's exception or timeout. Without one, the entry's output has the reason.
 */
export function reportToolFailure(
  site: ToolSite,
  { call, output }: Pick<ToolResultEntry, "call" | "output">,
  { label = call.name, thrown }: { label?: string; thrown?: { err: unknown } | undefined } = {},
): void {
  const { mesh, assistant, thread } = site;
  countToolCall(site, label, "failed");
  const tool = call.name.slice(0, MAX_LOGGED_NAME);
  // A complaint about the input can quote it, and Plexus cannot erase a person from a log.
  const isPersonal = assistant.forgettable || site.about !== undefined;
  const said = isPersonal ? "the conversation has the reason" : String(output);
  mesh.log.warn(
    { ...thrown, assistant: assistant.name, conversation: thread, tool },
    `tool ${tool} of ${assistant.name} has failed: ${thrown ? errorText(thrown.err) : said}`,
  );
}
