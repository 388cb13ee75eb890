import { tryParseJson } from "../json/parse-json.ts";
import { truncateMiddle } from "../base/truncate.ts";
import { withCalls, withResults } from "./changed.ts";
import { type PromptMessage } from "./message.ts";
import { changingParts } from "./segments.ts";

/** A tool in the tool loop's format. */
export interface PromptTool {
  readonly name: string;
  readonly description: string;
  readonly schema: Record<string, unknown>;
  check(input: unknown): { readonly value: unknown } | { readonly problem: string };
  run(input: unknown, context: { readonly signal: AbortSignal; readonly key: string }): unknown;
}

/** Returns the indexes of the texts that match a query, best match first. */
export type Rank = (query: string, texts: readonly string[]) => Promise<readonly number[]>;

const MAX_FOUND = 8;
const MAX_SUGGESTED = 5;
const MAX_NAMES = 200;

type Call = { readonly name: string; readonly input: unknown };

/**
 * Offers a model a subset of its tools, and a tool to search the rest. The tools that the model has found or used are read from the
 * conversation, so this class records nothing.
 *
 * Tools come first in a prompt, so changing them invalidates the provider's whole cache. With a caching provider the offer is therefore
 * `fixed`: the model reads the schemas of further tools in the conversation, and calls them through one dispatcher tool. Only the model
 * sees the dispatcher. Records, approvals and the history have the real calls.
 */
export class ToolSearch {
  /** The `find_tools` tool, with which the model searches for tools that it was not offered. */
  readonly finder: PromptTool;
  /** The tools that the tool search adds to the loop: the search tool, and the dispatcher if there is one. */
  readonly own: readonly PromptTool[];
  /** The `use_tool` tool, through which the model calls tools that its prompt does not list. Set only if that list never changes. */
  readonly #caller: PromptTool | undefined;
  readonly #tools: readonly PromptTool[];
  readonly #room: number;
  readonly #rank: Rank;
  #relevant: readonly PromptTool[] | undefined;
  /** The user request for which the offered tools were selected. */
  #sought: string | undefined;
  #offer: readonly PromptTool[] = [];
  #suggestions: string | undefined;

  constructor(tools: readonly PromptTool[], maxTools: number, rank: Rank, fixed: boolean) {
    this.#tools = tools;
    this.#room = maxTools - 1;
    this.#rank = rank;
    const names = tools.map((tool) => tool.name);
    const free = (name: string): string => (names.includes(name) ? free(`${name}_`) : name);
    this.#caller = fixed ? callerNamed(free("use_tool")) : undefined;
    const how = this.#caller ? `with ${this.#caller.name}` : "in your next step";
    const listed = names.slice(0, MAX_NAMES).join(", ") + (names.length > MAX_NAMES ? ", …" : "");
    this.finder = {
      name: free("find_tools"),
      description: `You are offered only some of ${tools.length} tools. If none fits, find others here; you can call them ${how}.`,
      schema: {
        type: "object",
        properties: {
          // List the tool names in this parameter's description, because some providers limit the length of a tool's own description.
          query: {
            type: "string",
            description: `What the tool should do, or its name. Empty: all. The names: ${listed}`,
          },
          page: { type: "integer", description: "From 1, for further results" },
        },
        required: ["query"],
      },
      check(input) {
        const { query, page } = (input ?? {}) as { query?: unknown; page?: unknown };
        if (typeof query !== "string") return { problem: "query must be a text" };
        return { value: [query, Number.isInteger(page) ? Math.max(1, page as number) : 1] };
      },
      run: (input) => this.#find(...(input as [string, number])),
    };
    this.own = this.#caller ? [this.finder, this.#caller] : [this.finder];
  }

  /** Chooses the tools to offer. They keep their original order, so that the provider can reuse its prompt cache. */
  async offered(request: string, all: readonly PromptMessage[]): Promise<PromptTool[]> {
    this.#relevant ??= await this.#matching(request);
    this.#sought = request;
    const messages = this.#caller ? [] : all;
    const byName = new Map(this.#tools.map((tool) => [tool.name, tool]));
    const usedIn = (some: readonly PromptMessage[]): PromptTool[] =>
      some.flatMap((one) => this.#named(one)).flatMap((name) => byName.get(name) ?? []);
    const last = usedIn(messages.filter(({ role }) => role === "tool").slice(-1));
    const used = [...new Set(usedIn(messages.toReversed()))].slice(0, this.#room / 2);
    const wanted = new Set([...last, ...used, ...this.#relevant, ...this.#tools]);
    const chosen = new Set([...wanted].slice(0, this.#room + 1 - this.own.length));
    this.#offer = this.#tools.filter((tool) => chosen.has(tool));
    return [...this.#offer, ...this.own];
  }

  /** Returns a hint for the model that lists the tools which best match a later request but are not in the prompt's fixed tool list. */
  async suggestions(request: string): Promise<string> {
    if (this.#caller === undefined || request === this.#sought) return "";
    if (this.#suggestions !== undefined) return this.#suggestions;
    const best = (await this.#matching(request)).slice(0, MAX_SUGGESTED);
    const lines = best
      .filter((one) => !this.#offer.includes(one))
      .map((one) => JSON.stringify(this.#specOf(one)));
    const head = `Further tools that may fit this request. Call them with ${this.#caller.name}:`;
    return (this.#suggestions = lines.length === 0 ? "" : [head, ...lines].join("\n"));
  }

  /** Converts a call of the generic `use_tool` tool into a call of the tool that it names. Other calls are returned unchanged. */
  meant<C extends Call>(call: C): C {
    const { name, input = {} } = (call.input ?? {}) as Partial<Call>;
    if (call.name !== this.#caller?.name || typeof name !== "string") return call;
    const takesObject = this.#tools.find((one) => one.name === name)?.schema["type"] === "object";
    return {
      ...call,
      name,
      // Models often write an object of unknown shape as a JSON string.
      input: takesObject && typeof input === "string" ? tryParseJson(input, input) : input,
    };
  }

  /** Rewrites calls of tools that the prompt does not list as `use_tool` calls, as the model made them. The inverse of {@link meant}. */
  asOffered(messages: readonly PromptMessage[]): readonly PromptMessage[] {
    if (this.#caller === undefined) return messages;
    const shelved = this.#tools.filter((one) => !this.#offer.includes(one)).map((one) => one.name);
    return throughCaller(messages, this.#caller.name, JSON.stringify(shelved));
  }

  #specOf({ name, description, schema }: PromptTool): object {
    return this.#caller
      ? { name, description, input: schema }
      : { name, description: truncateMiddle(description, 300) };
  }

  /** Returns the names of the tools that a step used or found. With several searches, the best match of each comes first. */
  #named(message: PromptMessage): string[] {
    if (message.role !== "tool") return [];
    const named = message.results.flatMap(({ name, output }) => {
      const found = name === this.finder.name && (output as { tools?: unknown } | null)?.tools;
      if (!Array.isArray(found)) return [{ name, place: 0.5 }];
      return found.map((one, place) => ({ name: String(one?.name), place }));
    });
    return named.toSorted((a, b) => a.place - b.place).map(({ name }) => name);
  }

  async #find(query: string, page: number): Promise<unknown> {
    const found = query.trim() === "" ? this.#tools : await this.#matching(query);
    const size = Math.min(MAX_FOUND, this.#room);
    return {
      tools: found.slice((page - 1) * size, page * size).map((tool) => this.#specOf(tool)),
      pages: Math.ceil(found.length / size),
      ...(found.length === 0 && { hint: "Try other words, or an empty query for all." }),
    };
  }

  async #matching(query: string): Promise<PromptTool[]> {
    const words = new Set([query.trim(), ...query.split(/[^\w-]+/)]);
    const texts = this.#tools.map(({ name, description, schema }) =>
      [`${name}:`, description, ...Object.keys(schema["properties"] ?? {})].join(" "),
    );
    const ranked = (await this.#rank(query, texts)).map((i) => this.#tools[i]!);
    return [...new Set([...this.#tools.filter(({ name }) => words.has(name)), ...ranked])];
  }
}

/** Creates the `use_tool` tool, through which the model calls unlisted tools. It runs, and fails, only if the call names no tool. */
function callerNamed(name: string): PromptTool {
  return {
    name,
    description:
      "Calls a tool that you have found or were told of, and that is not offered itself.",
    schema: {
      type: "object",
      properties: {
        name: { type: "string", description: "The tool's name" },
        input: {
          type: "object",
          description: "As the tool's schema says",
          additionalProperties: true,
        },
      },
      required: ["name", "input"],
    },
    check: () => ({ problem: "name must be the name of a tool" }),
    run: () => undefined,
  };
}

/** Rewrites calls and results of the tools in `names` (a JSON array) as calls and results of the dispatcher tool `name`. */
const throughCaller = changingParts(
  (part: readonly PromptMessage[], name: string, names: string) => {
    const shelved = new Set(JSON.parse(names) as string[]);
    return part.map((message) => {
      if (message.role === "tool") {
        return withResults(message, (one) => (shelved.has(one.name) ? { ...one, name } : one));
      }
      if (message.role !== "assistant") return message;
      return withCalls(message, (one) =>
        shelved.has(one.name) ? { ...one, name, input: { name: one.name, input: one.input } } : one,
      );
    });
  },
);
