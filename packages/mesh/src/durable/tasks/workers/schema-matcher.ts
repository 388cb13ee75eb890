import {
  BoundedSet,
  MeshError,
  describeAgent,
  isTransient,
  unknownFields,
  validate,
  knownToSender,
  undeclaredFields,
  type Agent,
  type AgentDescription,
} from "@plexus/core";
import { z } from "zod";
import { fieldNames } from "../../../base/dropped-fields.ts";
import { explain } from "../../../base/schema-issues.ts";
import type { Served } from "../../../messaging/calls/served-call.ts";
import type { InstanceReport } from "../../../runtime/membership/instance-report.ts";
import { ask } from "../../../runtime/control/control-request.ts";
import type { InstanceInfo } from "../../../runtime/directory.ts";
import type { Runtime } from "../../../runtime/runtime.ts";
import type { Delivery } from "../../../transport/pulling/delivery.ts";
import { isPassedOn } from "../outcomes/later-attempt.ts";
import { eventOf, type FailedAttempt } from "../message.ts";

/** The result of parsing a task's input with the host's contract. */
export type Reading =
  | { readonly is: "understood"; readonly input: unknown }
  /** The input has unknown fields, and the submitter has not said whether its own contract knows them. */
  | { readonly is: "partial"; readonly input: unknown; readonly error: MeshError }
  /** The input is a group of valid events, and this host has no `gather`. */
  | { readonly is: "ungathered"; readonly input: unknown; readonly error: MeshError }
  | { readonly is: "refused"; readonly error: MeshError };

/** An input that this host's contract refuses or only partly understands. */
interface InputMismatch {
  readonly capability: string;
  readonly value: unknown;
  readonly contentType: string | undefined;
  /** True if the value is one event, which a host with `gather` takes too. */
  readonly isSingleEvent: boolean;
  readonly refused: boolean;
  readonly history: readonly FailedAttempt[];
}

type Taker = Pick<Served, "capability">;
type Task = Pick<Delivery, "header">;

const ANSWER_MS = 1_000;
const SILENCE_MS = 30_000; // longer than the registry takes to drop a hung instance
const MAX_WARNINGS = 100;

/** True if the input of a listener's task is an array of events. */
export function hasGroup({ capability: { on } }: Taker, task: Task, value: unknown): boolean {
  const event = Array.isArray(value) && eventOf(task);
  if (!on || !event) return false;
  if (event.ids !== undefined) return true;
  // An operator may have given a single event an array as its corrected input.
  return Boolean(on.gather) && !validate(on.topic.schema, value).success;
}

/** Parses a task's input. A listener's task may be from before a deploy that has added or removed `gather`. */
export function readTaskInput(
  task: { served: Taker; delivered: Task; input: unknown; isGroup: boolean },
  contentType?: string,
): Reading {
  const { on, input: schema } = task.served.capability;
  if (on?.gather && !task.isGroup && eventOf(task.delivered)) {
    const one = readInput(on.topic.schema, task.input, contentType);
    return one.is === "refused" ? one : { ...one, input: [one.input] };
  }
  if (on?.gather || !task.isGroup) return readInput(schema, task.input, contentType);
  const group = readInput(z.array(schema).min(1), task.input, contentType);
  const error = new MeshError("INVALID_INPUT", "The task has a group, and the host has no gather.");
  return group.is === "refused" ? group : { is: "ungathered", input: group.input, error };
}

function readInput(schema: z.ZodType, value: unknown, contentType?: string): Reading {
  const parsed = validate(schema, value);
  if (!parsed.success) {
    return { is: "refused", error: new MeshError("INVALID_INPUT", explain(parsed.error)) };
  }
  const input = parsed.data;
  const unknown = typeof value === "object" ? unknownFields(schema, value) : [];
  const isMeant = unknown.length === 0 ? undefined : knownToSender(contentType);
  const lost = isMeant ? unknown.filter(isMeant) : unknown;
  if (lost.length === 0) return { is: "understood", input };
  const text = `The host's contract does not know the field ${fieldNames(lost)}.`;
  if (!isMeant) return { is: "partial", input, error: new MeshError("INVALID_INPUT", text) };
  const advice = "Start a host that knows it, and retry the task.";
  return { is: "refused", error: new MeshError("INVALID_INPUT", `${text} ${advice}`) };
}

/** Finds other instances of an agent whose contracts fit an input better, by asking them for their schemas. */
export class SchemaMatcher {
  readonly #runtime: Runtime;
  readonly #info: InstanceInfo;
  readonly #contract: Agent;
  #own: AgentDescription | undefined;
  readonly #described = new Map<string, Promise<AgentDescription | "silent" | undefined>>();
  readonly #warned = new BoundedSet<string>(MAX_WARNINGS);

  constructor(runtime: Runtime, info: InstanceInfo, contract: Agent) {
    this.#runtime = runtime;
    this.#info = info;
    this.#contract = contract;
  }

  /** Finds an instance whose contract fits the input better. Returns `{}` if a silent instance might, or undefined if none does. */
  async better(mismatch: InputMismatch): Promise<{ readonly instance?: string } | undefined> {
    const { capability, history, refused } = mismatch;
    const { agent, instance: self } = this.#info;
    const { directory } = this.#runtime;
    for (const id of this.#described.keys()) if (!directory.get(id)) this.#described.delete(id);
    const peers = directory.candidates(agent, capability).filter(({ id }) => id !== self);
    if (peers.length === 0) return undefined;
    const all = await Promise.all(peers.map(async ({ id }) => [id, await this.#ask(id)] as const));
    const descriptions = all.flatMap(([id, said]) =>
      typeof said === "object" ? [{ id, said }] : [],
    );
    const own = (this.#own ??= describeAgent(this.#contract));
    const kindOf = ({ version, capabilities }: AgentDescription): string =>
      JSON.stringify([version, capabilities[capability]?.input]);
    // JSON Schema does not show refinements, so a contract that seems to fit may have refused the task already.
    const passes = history.filter(isPassedOn);
    const tried = descriptions.filter(
      ({ id }) => refused && passes.some((one) => one.instance === id),
    );
    const unfit = new Set([own, ...tried.map(({ said }) => said)].map(kindOf));
    const fit: string[] = [];
    for (const [kind, alike] of Map.groupBy(descriptions, ({ said }) => kindOf(said))) {
      const { id: first, said } = alike[0]!;
      if (unfit.has(kind) || !said.capabilities[capability]?.durable) continue;
      const theirs = schemaFor(mismatch, said, directory.get(first)?.info);
      if (!(await doesBetter(theirs, schemaFor(mismatch, own, this.#info), mismatch))) continue;
      fit.push(...alike.map(({ id }) => id));
    }
    if (fit.length > 0) return { instance: fit[Math.floor(Math.random() * fit.length)]! };
    const patient = Date.now() - (passes.at(-1)?.since ?? Date.now()) < SILENCE_MS;
    return patient && all.some(([, said]) => said === "silent") ? {} : undefined;
  }

  /** Logs a warning about dropped input fields, once for each set of fields. */
  dropped(capability: string, task: string, { message }: MeshError): void {
    const { agent } = this.#info;
    const text = `${agent}.${capability} executes a task without a part of its input. ${message}`;
    if (this.#warned.has(text)) return;
    this.#warned.add(text);
    this.#runtime.log.warn({ agent, capability, task }, text);
  }

  #ask(instance: string): Promise<AgentDescription | "silent" | undefined> {
    let described = this.#described.get(instance);
    if (described !== undefined) return described;
    described = ask(this.#runtime, instance, "describe", ANSWER_MS).then(
      (report) => (report as InstanceReport).description,
      (error: unknown) => {
        this.#described.delete(instance);
        const silent = isTransient(error);
        return silent ? "silent" : undefined;
      },
    );
    this.#described.set(instance, described);
    return described;
  }
}

/** The schema with which a host would read the input. With `gather`, it describes an array. */
function schemaFor(
  { capability, isSingleEvent }: InputMismatch,
  { capabilities }: AgentDescription,
  host: InstanceInfo | undefined,
): unknown {
  const { input } = capabilities[capability]!;
  if (!isSingleEvent || !host?.listens?.[capability]?.gathers) return input;
  const { type: _array, items, ...definitions } = input as { type: string; items: object };
  return { ...definitions, ...items };
}

async function doesBetter(
  theirs: unknown,
  own: unknown,
  { value, contentType, refused }: InputMismatch,
): Promise<boolean> {
  const { problemOf } = await import("../../../base/json-schema-problem.ts");
  if (problemOf(theirs, value ?? null) !== undefined) return false;
  const unknown = undeclaredFields(theirs, value);
  if (refused) return !unknown.some(knownToSender(contentType) ?? (() => false));
  return unknown.length < undeclaredFields(own, value).length;
}
