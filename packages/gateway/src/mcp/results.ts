import {
  INTERNAL_ERROR,
  INVALID_PARAMS,
  ProtocolError,
  isCallToolResult,
  type CallToolResult,
  type Tool,
} from "@modelcontextprotocol/server";
import { isObject } from "@plexus/core";
import type { Logger } from "@plexus/mesh";
import { logged, publicError, statusOf, type PublicError } from "../base/errors.ts";

/** The generation of the MCP protocol. `legacy` is version 2025-11-25 and earlier. */
export type Era = "modern" | "legacy";

const RESULT_KEYS = new Set(["content", "structuredContent", "isError", "_meta"]);

export function textOf(value: unknown): string {
  return typeof value === "string" ? value : JSON.stringify(value);
}

/** Whether an agent has answered in MCP's own form: with images, audio or resources. */
function isContent(value: unknown): value is CallToolResult {
  return (
    isObject(value) &&
    Array.isArray(value["content"]) &&
    Object.keys(value).every((key) => RESULT_KEYS.has(key)) &&
    isCallToolResult(value)
  );
}

/** Adds structured content as text too, because some clients read only text. */
function withText(result: CallToolResult): CallToolResult {
  const { content, structuredContent } = result;
  if (structuredContent === undefined || content.some(({ type }) => type === "text")) return result;
  return { ...result, content: [...content, { type: "text", text: textOf(structuredContent) }] };
}

/** Converts a capability's output to a tool result. */
export function resultOf(value: unknown, era: Era, schema?: Tool["outputSchema"]): CallToolResult {
  const result: CallToolResult =
    schema === undefined && isContent(value)
      ? withText(value)
      : { content: [{ type: "text", text: textOf(value) }], structuredContent: value };
  const { structuredContent } = result;
  if (era === "modern" || structuredContent === undefined) return result;
  const fits = isObject(structuredContent) && (schema === undefined || schema["type"] === "object");
  return fits ? result : { ...result, structuredContent: { result: structuredContent } };
}

/** Reports an error as a tool result rather than a protocol error, so that the client's model reads it. */
export function failureOf(error: PublicError): CallToolResult {
  return {
    content: [{ type: "text", text: `${error.code}: ${error.message}` }],
    isError: true,
    _meta: { "plexus/error": error },
  };
}

/** Strips an error for the caller, and logs what the caller does not get. */
export function shownError(err: unknown, log: Logger): PublicError {
  return publicError(logged(err, log));
}

/** Runs `work`, and converts the mesh's errors to JSON-RPC errors. */
export async function inProtocol<T>(log: Logger, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    if (error instanceof ProtocolError) throw error;
    const shown = shownError(error, log);
    const code = [400, 404, 410].includes(statusOf(error)) ? INVALID_PARAMS : INTERNAL_ERROR;
    throw new ProtocolError(code, shown.message, shown);
  }
}
