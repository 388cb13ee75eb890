// Maps each keyed request of a service onto what a TypeScript handler would call.
import { isDeepStrictEqual } from "node:util";
import {
  MeshError,
  canonicalJson,
  didYouMean,
  quote,
  readKey,
  toJson,
  validate,
  type Duration,
  type EffectKey,
} from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { z } from "zod";
import { Refusal } from "../base/errors.ts";
import { valueFor, withStoredValues } from "./bodies.ts";
import { anyJson, key, optional, read } from "./fields.ts";
import { missing } from "./recorded-calls.ts";
import type { Execution } from "./round.ts";

/** One keyed request, checked and ready to start. */
export interface Plan {
  readonly key: EffectKey;
  /** The fields that must be the same in every round, as they were sent. */
  readonly request?: unknown;
  /** False if the work must not store the request, because its target is secret. */
  readonly isNoted: boolean;
  /** The body to store, if it is not the one that was sent. */
  readonly noted?: unknown;
  /** Resolves with the response. Calls `onWait` if that does not come at once. */
  start(onWait: (what: string) => void): Promise<unknown>;
  /** True if the response has asked the service to go on with the step. */
  isOpen?(): boolean;
  /** Set if the service refuses the step's response. Returns the plan that gets another. */
  readonly refusing?: (response: unknown) => Plan;
}

const input = z.unknown().optional();
const duration = z.union([z.string(), z.number()]).transform((one) => one as Duration);
export const Start = z.strictObject({ key });
const Ask = z.strictObject({
  key,
  question: anyJson,
  schema: optional(z.record(z.string(), anyJson)).transform((one) => one ?? { type: "boolean" }),
  to: optional(z.union([z.string(), z.array(z.string())])),
  expires: optional(duration),
  otherwise: optional(anyJson),
  remind: optional(duration),
  problem: optional(z.string()),
});
const Sleep = z.strictObject({ key, duration });
const Task = z.strictObject({ key, agent: z.string(), capability: z.string(), input });
const Command = z.strictObject({
  key,
  entity: z.string(),
  id: z.string(),
  command: z.string(),
  input,
});
const Update = z.strictObject({ key, state: z.string(), id: z.string(), value: input });

export const STEP_ROUTES = {
  "/questions": question,
  "/sleep": sleep,
  "/tasks": task,
  "/commands": command,
  "/updates/start": update,
  "/effects/start": recordedEffect,
};
export type StepRoute = keyof typeof STEP_ROUTES;

function question(body: unknown, execution: Execution): Plan {
  const { key: own, question: text, schema, problem, ...options } = read(Ask, body);
  const planOf = (check: z.ZodType): Plan => ({
    key: own,
    request: pick(body, "question", "schema", "to"),
    isNoted: true,
    start: (onWait) =>
      meshOf(execution).questions.ask(text, {
        ...options,
        key: idOf(execution, own),
        schema: check.meta(schema),
        onWait: (id) => onWait(`a person: plexus inbox answer ${id} <answer>`),
      }),
  });
  // The inbox reopens a question whose answer fails a check, and shows the problem.
  const refusing = (response: unknown) => {
    const { answer } = response as { answer: unknown };
    return planOf(z.unknown().refine((one) => !isDeepStrictEqual(one, answer), problem));
  };
  return { ...planOf(z.unknown()), ...(problem && { refusing }) };
}

function sleep(body: unknown, { host }: Execution): Plan {
  const asked = read(Sleep, body);
  const start: Plan["start"] = async (onWait) => {
    await host.sleep(asked.key, asked.duration, () => onWait("the end of a sleep"));
    return {};
  };
  return { key: asked.key, isNoted: true, start };
}

function task(body: unknown, execution: Execution): Plan {
  const asked = read(Task, body);
  const { agent, capability } = calledBy(execution, asked);
  const start: Plan["start"] = async (onWait) => {
    const value = valueFor(capability.input, asked.input);
    const options = { key: idOf(execution, asked.key) };
    const child = await meshOf(execution).submit(agent, asked.capability, value, options);
    if (await child.hasEnded!()) return { output: toJson(await child.result()) ?? null };
    onWait(`task ${child.id}`);
    return { output: toJson(await execution.host.awaitChild(child)) ?? null };
  };
  const request = pick(body, "agent", "capability", "input");
  return { key: asked.key, request, isNoted: !meshOf(execution).agents.isSecret!(agent), start };
}

function command(body: unknown, execution: Execution): Plan {
  const asked = read(Command, body);
  const offered = (execution.options.entities ?? []).flatMap((entity) =>
    Object.keys(entity.commands).map((own) => ({ name: `${entity.name}.${own}`, entity })),
  );
  const { entity } = allowed(offered, `${asked.entity}.${asked.command}`, "entities");
  const start = async () => {
    const value = valueFor(entity.commands[asked.command]!.input, asked.input);
    const send = meshOf(execution).get(entity, asked.id)[asked.command]!;
    return { output: toJson(await send(value, { id: idOf(execution, asked.key) })) ?? null };
  };
  const request = pick(body, "entity", "id", "command", "input");
  return { key: asked.key, request, isNoted: !meshOf(execution).agents.isSecret!(entity), start };
}

/** Serves both requests of an update. `value` counts only if the service has seen the present one. */
function update(
  body: unknown,
  execution: Execution,
  { shown }: { readonly shown: Map<string, string> },
): Plan {
  const asked = read(Update, body);
  const state = allowed(execution.options.states ?? [], asked.state, "states");
  const id = idOf(execution, asked.key);
  const unseen = new Error("The service has not seen this value.");
  let present: unknown;
  let isOpen = false;
  const change = (old: unknown) => {
    present = toJson(old) ?? null;
    if (asked.value === undefined || shown.get(id) !== canonicalJson(present)) throw unseen;
    const next = valueFor(state.schema, asked.value);
    const exact = withStoredValues(old, next);
    // The old value is the schema's output, which a transform may have made unfit as its input.
    return exact === next || validate(state.schema, exact).error ? next : exact;
  };
  const start = async () => {
    try {
      const entry = await meshOf(execution).state(state).update(asked.id, change, { id });
      return { done: true, value: toJson(entry?.value) ?? null };
    } catch (error) {
      if (error !== unseen) throw error;
      isOpen = true;
      shown.set(id, canonicalJson(present));
      return { done: false, value: present };
    }
  };
  const [request, noted] = [pick(body, "state", "id"), pick(body, "key", "state", "id")];
  return {
    key: asked.key,
    request,
    isNoted: !meshOf(execution).agents.isSecret!(state),
    noted,
    start,
    isOpen: () => isOpen,
  };
}

/** Only reads an effect's record. `ServiceEffects` serves the requests of the service. */
function recordedEffect(body: unknown, { context, results }: Execution): Plan {
  const own = read(Start, body).key;
  const { id } = readKey(own);
  const start = async () => {
    const stored = await (results.get(id) ?? context.effect(own, missing));
    results.set(id, Promise.resolve(stored));
    return { done: true, result: (stored as { result: unknown }).result };
  };
  return { key: own, isNoted: true, start };
}

/** The mesh that hosts the handler. Throws in a unit test, which has none. */
export function meshOf({ host }: Execution): Mesh {
  if (host.mesh) return host.mesh;
  throw new MeshError("INVALID_INPUT", "This request needs a handler that a mesh hosts.");
}

/** Finds a capability that the service may call or submit to. Throws a `Refusal`. */
export function calledBy(
  { options, host }: Execution,
  asked: { readonly agent: string; readonly capability: string },
) {
  const agents = [...(options.calls ?? []), ...(host.contract ? [host.contract] : [])];
  const offered = agents.flatMap((agent) =>
    Object.entries(agent.capabilities)
      .filter(([, { stream }]) => stream === undefined)
      .map(([own, capability]) => ({ name: `${agent.name}.${own}`, agent, capability })),
  );
  return allowed(offered, `${asked.agent}.${asked.capability}`, "calls");
}

function allowed<T extends { readonly name: string }>(
  offered: readonly T[],
  name: string,
  option: "calls" | "entities" | "states",
): T {
  const found = offered.find((one) => one.name === name);
  if (found) return found;
  const names = offered.map((one) => one.name);
  const streams = option === "calls" ? ", and no stream" : "";
  const text = `The service may use only what is in the option ${option} of forward()${streams}. That excludes ${quote(name)}.${didYouMean(name, names)}`;
  throw new Refusal(403, "UNAUTHORIZED", text);
}

/** The id that makes a step take effect once for the work. */
function idOf({ context }: Execution, own: EffectKey): string {
  return `${context.id}:${readKey(own).id}`;
}

function pick(body: unknown, ...fields: string[]): Record<string, unknown> {
  const sent = Object.entries(body as Record<string, unknown>);
  return Object.fromEntries(sent.filter(([field]) => fields.includes(field)));
}
