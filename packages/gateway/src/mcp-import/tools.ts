import type { CallToolResult, Tool } from "@modelcontextprotocol/client";
import { MeshError, defined, didYouMean, quote, toJson } from "@plexus/core";
import { z } from "zod";
import { tidy } from "../imports/guard.ts";
import {
  capabilityName,
  describedBy,
  type Remote,
  type RemoteCapability,
} from "../imports/remote.ts";
import { withDefaults } from "./defaults.ts";

export type Arguments = Record<string, unknown>;
type CallTool = (tool: Tool, input: Arguments, signal: AbortSignal) => Promise<CallToolResult>;

/** Converts the tools that the option `tools` allows into capabilities. */
export function capabilitiesOf(
  tools: readonly Tool[],
  wanted: readonly string[] | undefined,
  call: CallTool,
): Remote["capabilities"] {
  const capability = (tool: Tool): RemoteCapability => ({
    description: (tool.description ?? tool.title ?? "").replaceAll(/[^\P{Cc}\n\t]|\p{Cf}/gu, ""),
    idempotent: Boolean(tool.annotations?.readOnlyHint || tool.annotations?.idempotentHint),
    ...hintsOf(tool),
    input: describedBy(tool.inputSchema, objectWith(tool.inputSchema)),
    output: z.unknown(),
    run: async (input, signal) => outputOf(await call(tool, toJson(input) as Arguments, signal)),
  });
  return Object.fromEntries(
    tools
      .filter(({ name }) => wanted?.includes(name) ?? true)
      .map((tool) => [capabilityName(tool.name), capability(tool)]),
  );
}

/** A message that names the wanted tools which the server lacks. Empty if none is missing. */
export function missingTools(tools: readonly Tool[], wanted: readonly string[] = []): string {
  const names = tools.map(({ name }) => name);
  const missing = wanted.filter((name) => !names.includes(name));
  return tidy(
    missing.map((one) => `There is no tool ${quote(one)}.${didYouMean(one, names)}`).join(" "),
  );
}

function hintsOf({ annotations: { readOnlyHint, destructiveHint, openWorldHint } = {} }: Tool) {
  return defined({
    readOnly: readOnlyHint,
    destructive: destructiveHint,
    openWorld: openWorldHint,
  });
}

/** An input schema that fills in defaults and checks only the required fields. The server validates the rest. */
function objectWith(schema: Tool["inputSchema"]): z.ZodType {
  const { required = [] } = schema;
  return z.preprocess(
    (input) => withDefaults(input ?? {}, schema),
    z.looseObject({}).superRefine((input, context) => {
      for (const key of required) {
        if (input[key] === undefined)
          context.addIssue({ code: "custom", path: [tidy(key)], message: "it is required" });
      }
    }),
  );
}

function outputOf({ content, structuredContent, isError }: CallToolResult): unknown {
  if (!isError) return { content, ...(structuredContent !== undefined && { structuredContent }) };
  const text = tidy(
    content.flatMap((block) => (block.type === "text" ? block.text : [])).join(" "),
  );
  // The official SDKs report invalid arguments in a tool result rather than as a protocol error.
  const wrong = /^(MCP error -32602|Input validation error)/.test(text);
  throw new MeshError(wrong ? "INVALID_INPUT" : "AGENT_FAILED", text || "The tool has failed.");
}
