import { beginSpan, inSpan } from "./tracing.ts";

/** Executes a tool that a model has called, in a span if the trace is recorded. */
export function tracedTool<T>(
  { id, name, input }: { readonly id: string; readonly name: string; readonly input?: unknown },
  run: () => T,
): T {
  const span = beginSpan(() => ({
    name: `execute_tool ${name}`,
    attributes: {
      "gen_ai.operation.name": "execute_tool",
      "gen_ai.tool.name": name,
      "gen_ai.tool.call.id": id,
    },
    input,
  }));
  return inSpan(span, run);
}
