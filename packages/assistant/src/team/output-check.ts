import { handoffLockThread, withTimeout } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { sdkTool } from "../ai-sdk/tool.ts";
import type { Assistant } from "../assistant.ts";
import { Source } from "../client/source.ts";
import type { CheckOutput } from "../log/protocol/commands.ts";
import { readToolList } from "../tool-list.ts";
import { functionBounds } from "../turn/context/setting.ts";
import { valuesOf } from "../turn/context/turn-values.ts";
import { readOutput } from "../turn/tools/user-calls.ts";
import { chosenTools } from "./chosen.ts";

/**
 * Validates users' values with the schemas of an assistant's tools, outside any turn. A function in `tools` is called with the context of
 * the question. After a hand-off, a host of the speaker validates, because only it has the tool.
 */
export function outputChecker(mesh: Mesh, assistant: Assistant): CheckOutput {
  return async (given, speaker = assistant.name) => {
    const { thread, tool: name, output } = given;
    if (speaker !== assistant.name) {
      const lockSource = new Source(mesh, speaker, handoffLockThread(assistant.name, thread));
      return lockSource.sendCommand("checkOutput", given);
    }
    await using opened = new AsyncDisposableStack();
    const values = valuesOf(assistant, given);
    const site = { assistant, thread, values, effects: { signal: new AbortController().signal } };
    const isChosen = assistant.tools === undefined && assistant.perTurn?.tools !== undefined;
    const tools = isChosen ? await chosenTools(site, opened, mesh.log) : assistant.tools;
    const { own, sdk } = readToolList(assistant.name, tools);
    const ofSdk = sdk.find(([one]) => one === name);
    const tool = ofSdk ? await sdkTool(...ofSdk, values) : own.find((one) => one.name === name);
    const byUser = tool?.byUser;
    if (byUser === undefined) return "The assistant no longer has this tool.";
    const bounds = { what: `The output schema of tool ${name}`, ...functionBounds(site) };
    const read = await withTimeout(() => readOutput(byUser, output), bounds);
    return "value" in read ? null : read.problem;
  };
}
