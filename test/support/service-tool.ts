import type { Duration } from "@plexus/core";
import { tool } from "@plexus/llm";
import { z } from "zod";

/** The error that a tool throws for a failed `fetch`. */
export function refusal(status: number, headers: Record<string, string> = {}): Error {
  return new Error(`Refused with ${status}.`, { cause: new Response(null, { status, headers }) });
}

/** A tool that throws `error` in its next `refusals` runs, and notes the key and context of each. */
export function serviceTool(
  name: string,
  options: { readonly wait?: Duration; readonly approve?: boolean },
  refusals = Infinity,
) {
  const service = {
    refusals,
    error: refusal(503),
    keys: [] as string[],
    contexts: [] as unknown[],
  };
  const made = tool(name, {
    description: name,
    input: z.object({}),
    ...options,
    run(_, { key, context }) {
      service.keys.push(key);
      service.contexts.push(context);
      if (service.refusals-- > 0) throw service.error;
      return `${name} done`;
    },
  });
  return Object.assign(service, { tool: made });
}
