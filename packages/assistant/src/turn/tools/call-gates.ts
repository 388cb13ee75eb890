import type { ConversationCall, LoopTool, ReplyEntry } from "@plexus/core";
import { bindTool, type BindableTool, type BoundTool } from "./bound-tool.ts";
import type { TurnSetting } from "../context/setting.ts";

/* A call usually begins right after its reply is stored, with no write of its own. These marks tell the next host which calls had to wait. */

/** An input check that takes this many ms is waiting for I/O. */
const SLOW_CHECK_MS = 10;

/** Marks a reply's calls whose tools have an approval rule. */
export function withGates({ tools }: TurnSetting, reply: ReplyEntry): ReplyEntry {
  const gated = reply.toolCalls.flatMap(({ name }, at) =>
    tools.some((one: BindableTool) => one.name === name && (one.policy ?? one.approve)) ? at : [],
  );
  return gated.length > 0 ? { ...reply, gated } : reply;
}

/** Binds a tool to a call that the model has just made. The log shows that the call has not begun while its hooks or a slow check run. */
export function bindNewCall(
  setting: TurnSetting,
  tool: LoopTool,
  call: ConversationCall,
): Promise<BoundTool> {
  const { effects } = setting;
  const bind = () => bindTool(setting, tool, call, true);
  if (!("bind" in tool)) return bind();
  if ("hasInputHooks" in tool) return effects.holdCalls().then(bind);
  // If this write fails, the call's own write reports the error.
  const timer = setTimeout(() => void effects.holdCalls().catch(() => undefined), SLOW_CHECK_MS);
  return bind().finally(() => clearTimeout(timer));
}
