import { isDeepStrictEqual } from "node:util";
import { MeshError, didYouMean, outputText, quote, toJson, type LoopMemory } from "@plexus/core";
import type { Memory, Tool } from "@plexus/llm";
import { readToolList } from "../tool-list.ts";
import type { BindableTool, CallSite } from "../turn/tools/bound-tool.ts";
import type { Served } from "../turn/context/setting.ts";
import type { EvalOptions, RecordedCall } from "./eval-options.ts";

type Run = Tool["run"];

/** Controls the tools of an eval: a stub replaces its tool, a tool listed in `run` runs, and calls of any other tool are refused. */
export class Stubs {
  readonly #stubs: ReadonlyMap<string, Run>;
  readonly #real: ReadonlySet<string>;
  /** The tool names to check for typos. Names in recorded calls are exempt, because the assistant may no longer have those tools. */
  readonly #typed: readonly string[];
  readonly #isRecorded: boolean;
  /** The names of the refused tools, by the id of their conversation. */
  readonly #refused = new Map<string | undefined, Set<string>>();

  /** Throws `INVALID_INPUT` for malformed `stubs` or `run`. */
  constructor({ stubs = {}, run = [] }: EvalOptions) {
    if (!Array.isArray(run) || run.some((name) => typeof name !== "string"))
      throw invalid('run is a list of the names of tools, such as ["search"].');
    this.#stubs = readStubs(stubs);
    this.#real = new Set(run);
    this.#isRecorded = Array.isArray(stubs);
    this.#typed = Array.isArray(stubs) ? run : [...this.#stubs.keys(), ...run];
    const both = run.find((name) => this.#stubs.has(name));
    if (both !== undefined) throw invalid(`${quote(both)} is in both stubs and run.`);
  }

  /** The tools and the memory of one turn, with the stubs in place. Throws `INVALID_CONTRACT` for a name that is no tool's. */
  restrict(served: Served): Pick<Served, "tools" | "memory"> {
    const { assistant, memory } = served;
    const tools = [...served.tools, ...this.#absentTools(served)];
    const remembering = memory?.about("-").tools({}) ?? [];
    const names = [...tools, ...remembering].map(({ name }) => name);
    // A function in `tools` may offer the tool in another turn.
    const unknown = !assistant.perTurn?.tools && this.#typed.find((one) => !names.includes(one));
    if (unknown) {
      const text = `testChat(): ${quote(unknown)} in stubs or run is no tool of ${assistant.name}.${didYouMean(unknown, names)}`;
      throw new MeshError("INVALID_CONTRACT", text);
    }
    return {
      tools: tools.map((tool) => this.#restricted(tool)),
      memory: memory && this.#restrictedMemory(memory),
    };
  }

  /** The recorded output of a background tool is its receipt, so a recorded call starts no job. */
  stubsJob(name: string): boolean {
    return !this.#isRecorded && this.#stubs.has(name);
  }

  /** The stub of a tool, or its refusal. Undefined: the tool may run. */
  standIn(name: string): Run | undefined {
    return this.#real.has(name) ? undefined : (this.#stubs.get(name) ?? this.#refusal(name));
  }

  /** Throws `NO_CAPABILITY` if a call has been refused in this conversation since the last check. */
  assertNoneRefused(conversation: string): void {
    const tools = [...(this.#refused.get(conversation) ?? [])];
    if (!this.#refused.delete(conversation)) return;
    const hint = didYouMean(tools[0]!, [...this.#stubs.keys(), ...this.#real]);
    const text = `The model has called ${tools.join(", ")}, which has not run: in an eval, a tool needs a stub in stubs, or its name in run.${hint}`;
    throw new MeshError("NO_CAPABILITY", text, { details: { tools } });
  }

  /** Copies only the fields that describe a tool, so that no other field can make it run. */
  #restricted(tool: BindableTool): BindableTool {
    const { name, description, schema, approve, timeout, labels, offer, policy } = tool;
    const stub = this.#stubs.get(name);
    // Nothing runs for a tool that the user answers.
    if (this.#real.has(name) || (tool.byUser && !stub)) return tool;
    // The job's host runs the stub of a background tool.
    if (tool.background ? this.stubsJob(name) : tool.managesJobs && !stub) return tool;
    const run = stub ?? this.#refusal(name);
    const described = {
      name,
      description,
      schema,
      approve,
      timeout,
      run,
      ...(policy && { policy }),
    };
    // A provider would run its own tool within the answer, so the model gets an ordinary tool of that name.
    if (offer?.provider?.executes) return { ...described, check: anyInput };
    // A call that is not new skips the AI SDK's hooks, such as onInputAvailable.
    const bind = async (site: CallSite) => ({
      ...(await tool.bind!({ ...site, isNew: false })),
      run,
    });
    return {
      ...described,
      check: (input) => tool.check(input),
      ...(labels && { labels }),
      ...(offer && { offer }),
      ...(tool.bind && { bind }),
    };
  }

  #refusal(name: string): Run {
    return (_input, { conversation }) => {
      this.#refused.getOrInsert(conversation?.id, new Set()).add(name);
      throw new Error("This tool is not available now. Do not call it again.");
    };
  }

  /** The loop adds the tools of a memory by itself. A turn uses only `about`. */
  #restrictedMemory(memory: Memory): Memory {
    const about = (...id: Parameters<Memory["about"]>): LoopMemory => {
      const facts: LoopMemory = memory.about(...id);
      return {
        tools: (use) => facts.tools(use).map((tool) => this.#restricted(tool)),
        briefing: (request, use) => facts.briefing(request, use),
        fullBriefing: async (use) => facts.fullBriefing?.(use),
      };
    };
    return { about } as Memory;
  }

  /** The stubbed tools of live agents that are not on the mesh, such as MCP servers. Only the agent knows their schemas. */
  #absentTools({ assistant, tools }: Served): Tool[] {
    return readToolList(assistant.name, assistant.tools).agents.flatMap((item) => {
      const { agent, only, approve = false } = item;
      if (typeof agent !== "string") return [];
      const prefix = `${agent}_`;
      if (tools.some(({ name }) => name.startsWith(prefix))) return [];
      return [...this.#stubs].flatMap(([name, run]) => {
        const capability = name.slice(prefix.length);
        if (!name.startsWith(prefix) || only?.includes(capability) === false) return [];
        const asks = typeof approve === "boolean" ? approve : approve.includes(capability);
        const schema = { type: "object", additionalProperties: true };
        return { name, description: "", schema, approve: asks, check: anyInput, run };
      });
    });
  }
}

const anyInput: Tool["check"] = (value) => ({ value });

function readStubs(stubs: NonNullable<EvalOptions["stubs"]>): Map<string, Run> {
  const forms = "stubs is { name: value or function }, or a list of { name, input, output }.";
  if (Array.isArray(stubs)) {
    const calls = stubs as readonly RecordedCall[];
    if (calls.some((one) => typeof one?.name !== "string" || !("output" in one)))
      throw invalid(forms);
    const byName = Map.groupBy(calls, ({ name }) => name);
    return new Map(Array.from(byName, ([name, own]) => [name, playBack(own)]));
  }
  if (Object.prototype.toString.call(stubs) !== "[object Object]") throw invalid(forms);
  const entries = Object.entries(stubs).map(([name, stub]): [string, Run] => [
    name,
    typeof stub === "function" ? (stub as Run) : () => stub,
  ]);
  return new Map(entries);
}

/** Answers with the recorded calls of one tool: those with the same input first, and each once before any is repeated. */
function playBack(calls: readonly RecordedCall[]): Run {
  const usedIn = new Map<string | undefined, Set<RecordedCall>>();
  return (input, { conversation }) => {
    const used = usedIn.get(conversation?.id) ?? new Set();
    const given = toJson(input);
    const same = calls.filter((one) => isSameInput(one.input, given));
    const candidates = same.length > 0 ? same : calls;
    const call = candidates.find((one) => !used.has(one)) ?? candidates.at(-1)!;
    usedIn.set(conversation?.id, used.add(call));
    if (call.failed) throw new Error(outputText(call));
    return call.output;
  };
}

/** A stub gets the input with the schema's defaults, which the recorded input lacks. */
function isSameInput(recorded: unknown, given: unknown): boolean {
  if (Object(recorded) !== recorded || Array.isArray(recorded))
    return isDeepStrictEqual(recorded, given);
  const fields = Object(given) as Record<string, unknown>;
  return Object.entries(recorded as object).every(([key, value]) =>
    isDeepStrictEqual(value, fields[key]),
  );
}

function invalid(text: string): MeshError {
  return new MeshError("INVALID_INPUT", `testChat(): ${text}`);
}
