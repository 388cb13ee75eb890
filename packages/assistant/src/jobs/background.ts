import type { Agent, Duration } from "@plexus/core";
import type { Tool } from "@plexus/llm";
import type { Assistant } from "../assistant.ts";
import { askTool, backgroundCapabilities, readToolList } from "../tool-list.ts";

/** The work behind a tool with `background: true`. */
export type Background = { readonly timeout?: Duration | undefined } & (
  | { readonly kind: "tool"; readonly tool: Tool }
  | { readonly kind: "capability"; readonly contract: Agent; readonly capability: string }
  | { readonly kind: "assistant"; readonly assistant: string }
);

/** The background tools of a definition, by the names under which the model calls them. */
export function backgroundOf({ name, tools }: Pick<Assistant, "name" | "tools">) {
  const { own, agents, assistants } = readToolList(name, tools);
  const found = new Map<string, Background>();
  for (const tool of own) {
    if (tool.background) found.set(tool.name, { kind: "tool", tool, timeout: tool.timeout });
  }
  for (const item of agents) {
    const [contract, { timeout }] = [item.agent as Agent, item];
    for (const capability of backgroundCapabilities(item))
      found.set(`${contract.name}_${capability}`, {
        kind: "capability",
        contract,
        capability,
        timeout,
      });
  }
  for (const { assistant, background, timeout } of assistants) {
    if (background) found.set(askTool(assistant), { kind: "assistant", assistant, timeout });
  }
  return found;
}

/** The work of a job in an eval: `run` gets the input as the real tool would. */
export function stubbed(name: string, real: Background, run: Tool["run"]): Background {
  const check: Tool["check"] = (value) =>
    real.kind === "tool" ? real.tool.check(value) : { value };
  return { kind: "tool", tool: { name, description: "", schema: {}, check, run } };
}
