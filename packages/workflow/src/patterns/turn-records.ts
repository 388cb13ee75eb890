import { CallIds, agentNames, canonicalJson, toJson, type LoopRecords } from "@plexus/core";
import { newId } from "../model/id.ts";
import type { Salvage } from "../model/salvage.ts";
import type { RunState, Task } from "../model/run.ts";
import { childOf } from "../model/task.ts";
import { calls, type ChatMessage, type ToolCall } from "./conversation.ts";
import { answered, type AnsweredCall } from "./handoff.ts";

/* The effects that a `modelAgent` records during a turn, and how a conversation recovers them if the turn does not finish. */

interface ModelRecord {
  readonly text: string;
  readonly toolCalls: readonly ToolCall[];
}

const NOT_MADE = "This call was not made: the turn ended before it.";
const UNKNOWN =
  "The turn ended before this call had a result. It may have taken effect: find out before you repeat it.";

/** The names and format of the effects that an agent with this model route records. */
export function recordsOf(route: string): LoopRecords<AnsweredCall> {
  return {
    ...agentNames(route),
    write: (record) => record,
    read: (record, call) =>
      asksTheSame(record.call, call) ? { ...record.result, id: call.id } : undefined,
  };
}

/** The tool calls of turns that were stopped or have failed, each with a result, as messages for the channel `messages`. */
export const unfinishedTurns: Salvage = (key, run, tasks) =>
  key === "messages" ? callsIn(run, tasks, new CallIds(messagesOf(run))) : [];

function callsIn(run: RunState, tasks: readonly Task[], ids: CallIds): ChatMessage[] {
  const known = new Set(messagesOf(run).map(({ id }) => id));
  const fresh = (list: readonly ChatMessage[]) =>
    list.filter((one) => (calls(one) || one.role === "tool") && !known.has(one.id));
  return tasks.flatMap((task) => {
    if (task.state.is === "done") return fresh(listOf(task.state.result.writes["messages"]));
    const team = childOf(task);
    if (team === undefined) return recordedCalls(task, ids);
    // Skip a subgraph that has a separate conversation of its own.
    if (!messagesOf(team).some(({ id }) => known.has(id))) return [];
    // Make the subgraph's intermediate messages visible to all: it gave no answer, and its own agents would not see them otherwise.
    return [...fresh(messagesOf(team)), ...callsIn(team, team.tasks, ids)].map(forAll);
  });
}

/** A task's recorded tool calls as messages. Records are recognized by shape, because their names depend on the agent's route. */
function recordedCalls(task: Task, ids: CallIds): ChatMessage[] {
  const records = Object.values(task.effects);
  const results = records.filter(isToolRecord);
  const answer = (call: ToolCall): AnsweredCall => {
    const at = results.findIndex((one) => one.call.id === call.id && asksTheSame(one.call, call));
    if (at >= 0) return { call, result: results.splice(at, 1)[0]!.result };
    // The call has no recorded result. A suspended node has certainly not made it, as a node suspends only once its effects are recorded.
    return answered(call, task.state.is === "waiting" ? NOT_MADE : UNKNOWN, true);
  };
  const steps = records
    .filter(isModelRecord)
    .map(({ text, toolCalls }) => ({ text, made: toolCalls.map(answer) }));
  // Tool results that match no call belong to a model answer that a later answer has replaced. Append them as a last step.
  return [...steps, { text: "", made: results }].flatMap(({ text, made }): ChatMessage[] => {
    if (made.length === 0) return [];
    const own = made.map((one) => ids.own(one));
    const common = { name: task.node, scratch: task.node };
    const storable = own.map(({ result }) => ({ ...result, output: toJson(result.output) }));
    const toolCalls = own.map(({ call }) => call);
    return [
      { ...common, id: newId(), role: "assistant", text, toolCalls },
      { ...common, id: newId(), role: "tool", results: storable },
    ];
  });
}

function forAll(message: ChatMessage): ChatMessage {
  const { scratch, ...shared } = message;
  return scratch === undefined ? message : shared;
}

function messagesOf({ values }: RunState): readonly ChatMessage[] {
  return listOf(values["messages"]);
}

function listOf(value: unknown): readonly ChatMessage[] {
  return Array.isArray(value) ? value.filter((one) => typeof one?.id === "string") : [];
}

function asksTheSame(a: ToolCall, b: ToolCall): boolean {
  return a.name === b.name && canonicalJson(toJson([a.input])) === canonicalJson(toJson([b.input]));
}

/** True for a `modelAgent`'s recorded answer. Answers that `llm.run` records have extra fields, and are not part of the conversation. */
function isModelRecord(value: unknown): value is ModelRecord {
  const { text, toolCalls, ...rest } = (isObject(value) ? value : {}) as Partial<ModelRecord>;
  const isAnswer = typeof text === "string" && Array.isArray(toolCalls) && toolCalls.every(isNamed);
  return isAnswer && Object.keys(rest).length === 0;
}

function isToolRecord(value: unknown): value is AnsweredCall {
  return isObject(value) && isNamed(value["call"]) && isNamed(value["result"]);
}

function isNamed(value: unknown): boolean {
  return isObject(value) && typeof value["id"] === "string" && typeof value["name"] === "string";
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !ArrayBuffer.isView(value);
}
