import type { ToolContext } from "@plexus/llm";
import type { ConversationEvent } from "../client/events.ts";

/** Progress shows only this many trailing characters of a colleague's text. Sending the whole text with each piece would be quadratic. */
const MAX_TEXT = 500;

/**
 * Returns a listener that reports the events of a colleague's turn as the progress of the call that has asked it. A value is
 * `{ text }` while the colleague writes, `{ tools }` while it calls tools, and `{ tool, progress }` when one of those reports.
 * Customers may get these values, so `progress` is left out unless the colleague shows that tool's output.
 */
export function watcher(
  colleague: string,
  report: ToolContext["progress"],
): (event: ConversationEvent) => void {
  const tools = new Map<string, string>();
  let text = "";
  return (event) => {
    if (event.type === "retract" || event.type === "reply") text = "";
    if (event.type === "text") {
      text = (text + event.text).slice(-MAX_TEXT);
      report?.({ text: text.toWellFormed() }, [colleague]);
    } else if (event.type === "reply" && event.toolCalls.length > 0) {
      tools.clear();
      for (const { id, name } of event.toolCalls) tools.set(id, name);
      report?.({ tools: [...tools.values()] }, [colleague]);
    } else if (event.type === "progress") {
      const { call, value, from, isShown, tool } = event;
      const shown = (isShown || tool !== undefined) && { progress: value };
      // Pass up the progress of a more deeply nested assistant unwrapped, so that the event stays flat.
      report?.(from ? value : { tool: tools.get(call), ...shown }, [colleague, ...(from ?? [])]);
    }
  };
}
