import type { LanguageModelV4CallOptions } from "@ai-sdk/provider";
import { toolBan } from "@plexus/core";
import type { Asking } from "./model-call.ts";

/** A part of a stream, or a whole answer with its parts. */
interface Piece {
  readonly toolName?: string;
  readonly content?: readonly Piece[];
}

/** The ids of the tools with which a provider searches, such as `openai.web_search`. */
const ONLY_READS = /search|web_fetch|url_context/;

/** In `plexus replay`, keeps a model's tool calls from the framework that would execute them. */
export function withoutTools<P>({ tools }: LanguageModelV4CallOptions, ask: Asking<P>): Asking<P> {
  const { refuse } = toolBan;
  if (refuse === undefined) return ask;
  return async (tell, key) => {
    // A provider runs its own tools, such as those of an MCP server, before it answers.
    const remote = tools?.find((one) => one.type === "provider" && !ONLY_READS.test(one.id));
    if (remote) return refuse(remote.name);
    let called: string | undefined;
    // The answer is read to its end, so that its cost is counted.
    await ask((piece) => {
      const parts = (piece as Piece).content ?? [piece as Piece];
      called ??= parts.find(({ toolName }) => toolName !== undefined)?.toolName;
      if (called === undefined) tell(piece);
    }, key);
    return called === undefined ? undefined : refuse(called);
  };
}
