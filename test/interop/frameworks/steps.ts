import type { StubBehaviour, StubRequest, StubToolCall } from "@plexus/testing";

/** The results of tools in a request, in either of OpenAI's formats. */
export function resultsIn({ body }: StubRequest): string[] {
  const items = (body["input"] ?? body["messages"]) as Record<string, unknown>[];
  return items
    .filter(({ type, role }) => type === "function_call_output" || role === "tool")
    .map(({ output, content }) => JSON.stringify(output ?? content));
}

/** A model that makes these calls, step by step, and then says `text`. It knows its step by the results that it is shown. */
export function steps(request: StubRequest, calls: StubToolCall[][], text: string): StubBehaviour {
  let shown = resultsIn(request).length;
  const toolCalls = calls.find((step) => (shown -= step.length) < 0);
  return { kind: "reply", ...(toolCalls ? { toolCalls } : { text }) };
}
