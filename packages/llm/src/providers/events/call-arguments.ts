import { tryParseJson, parseKeepingDigits } from "@plexus/core";
import { fieldsOf, objectsIn, type Fields } from "../../base/fields.ts";

/** Only JSON that matches one of these patterns is parsed. The library already accepts a streamed chat call without `arguments`. */
const IN_EVENT = /"arguments"\s*:\s*\{|"type"\s*:\s*"(?:response\.)?function_call/;
const IN_BODY = /"tool_calls"\s*:\s*\[|"type"\s*:\s*"(?:function_call|tool_use)"/;
const AS_OBJECT = /"(?:input|args|arguments)"\s*:\s*\{/;
const ARGUMENT_KEYS = new Set(["input", "args", "arguments"]);

/**
 * Rewrites the arguments of an answer's tool calls into the form that the providers' libraries require. Routers omit them for a tool
 * without arguments, and Mistral may send an object in place of JSON text (`FunctionCall` in its API reference).
 */
export class CallArguments {
  /** The arguments that the Responses API has streamed, by `output_index`. Its library reads only those of the finished item. */
  readonly #streamed = new Map<unknown, string>();

  /** Repairs a non-streamed response body. */
  whole(json: string): string {
    return withExactIds(IN_BODY.test(json) ? this.#mended(json) : json);
  }

  /** Repairs the data of a stream's next event. */
  inEvent(json: string): string {
    return withExactIds(IN_EVENT.test(json) ? this.#mended(json) : json);
  }

  #mended(json: string): string {
    const body = fieldsOf(tryParseJson(json));
    const { type, output_index: index, delta, arguments: all } = body;
    if (type === "response.function_call_arguments.delta" && typeof delta === "string")
      this.#streamed.set(index, (this.#streamed.get(index) ?? "") + delta);
    if (type === "response.function_call_arguments.done" && typeof all === "string")
      this.#streamed.set(index, all);
    if (oddCalls(body).length === 0) return json;
    const exact = fieldsOf(JSON.parse(json, keepDigits));
    for (const call of oddCalls(exact)) {
      const given = call["arguments"];
      if (call["type"] === "tool_use") call["input"] = {};
      else call["arguments"] = given ? JSON.stringify(given) : (this.#streamed.get(index) ?? "");
    }
    return JSON.stringify(exact);
  }
}

/** The calls in a body or an event whose arguments are missing, or are not in their API's form. */
function oddCalls({ choices, output, item, content }: Fields): Fields[] {
  const ofChat = objectsIn(choices)
    .flatMap(({ message, delta }) => objectsIn(fieldsOf(message ?? delta)["tool_calls"]))
    .flatMap((call) => objectsIn([call["function"]]));
  const ofResponses = objectsIn(output ?? [item]).filter(({ type }) => type === "function_call");
  return [
    ...[...ofChat, ...ofResponses].filter((call) => typeof call["arguments"] !== "string"),
    ...objectsIn(content).filter(({ type, input }) => type === "tool_use" && !input),
  ];
}

/** Anthropic, Bedrock and Google send arguments as an object, which their libraries would round. */
function withExactIds(json: string): string {
  if (!AS_OBJECT.test(json) || !/\d{16}/.test(json) || !tryParseJson(json)) return json;
  return JSON.stringify(JSON.parse(json, keepDigits), quoteLongIds);
}

function quoteLongIds(key: string, value: unknown): unknown {
  return ARGUMENT_KEYS.has(key) ? parseKeepingDigits(JSON.stringify(value)) : value;
}

/** A JSON reviver that keeps each number's source text, so that JavaScript does not round it. */
function keepDigits(_key: string, value: unknown, context?: { source: string }): unknown {
  const { rawJSON } = JSON as unknown as { rawJSON: (text: string) => unknown };
  return typeof value === "number" ? rawJSON(context!.source) : value;
}
