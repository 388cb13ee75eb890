import { insertAfter, type Script, type ScriptedTask } from "@plexus/crew";
import type { StubBehaviour, StubRequest } from "@plexus/testing";

export const FRUIT = { "list.txt": "fruit: fig\n" };

export function adding(word: string, path = "list.txt"): ScriptedTask {
  return { title: `Add ${word}`, rules: { [path]: insertAfter("fruit:", ` ${word}`) } };
}

export function scriptOf(...tasks: ScriptedTask[]): Script {
  return { summary: "More fruit.", tasks };
}

export function says({ messages }: StubRequest, text: string): boolean {
  return messages.some((message) => message.text.includes(text));
}

/** From 1. */
export function stepOf({ messages }: StubRequest): number {
  return messages.filter(({ role }) => role === "assistant").length + 1;
}

export function calling(name: string, ...inputs: unknown[]): StubBehaviour {
  return { kind: "reply", toolCalls: inputs.map((input) => ({ name, input })) };
}

export function saying(text: string): StubBehaviour {
  return { kind: "reply", text };
}

/** Submits a plan in which each task comes after the one before it. */
export function planning(...titles: string[]): StubBehaviour {
  return calling("submit", {
    summary: titles.join(", "),
    tasks: titles.map((title, n) => ({ title, details: "", files: [], after: [n] })),
  });
}
