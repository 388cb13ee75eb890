import { isObject } from "@plexus/core";
import { callKey, type EffectResult, type Execution } from "@plexus/mesh";
import { aspectsOf, jsonIn, onlyIn, type Decision } from "./difference.ts";
import { followClock, fieldAspect, type EventAspect } from "./event-difference.ts";
import { changedFields, type FieldChange } from "./fields.ts";

/** The fields of an answer of `plexus/llm` that tell how it was obtained. */
const OF_THE_CALL = new Set(
  "usage costUsd unpriced model attempts cache cheapFirst steps native details sections sources displaced unshown".split(
    " ",
  ),
);
/** The paths under which other clients, and programs, keep the usage, ids and times of a call. */
const BOOKKEEPING = [
  /\.(\w*usage\w*|\w+metadata|providerOptions|headers|timings|performance|logprobs)\b/i,
  /\.(\w*tokens|cost(usd)?|model(_?id|version)?|system_fingerprint|service_tier)( |$)/i,
  /\.((_?request|response|(tool)?_?call)_?id|id|\w*signature|encrypted_content)( |$)/i,
  /\.(ms|\w+Ms|\w+_ms|\w*duration|latency|elapsed|created|timestamp)( |$)/,
];
/** The paths under which clients keep what a model has written. All fields there count. */
const WRITTEN = /\.(object|input|args|parsed\w*|\w+_parsed)\b/;
const UUID = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i;

/**
 * Compares what the effects that have run again came to in two executions.
 * @param said the text of the models' answers. A field that it names is never bookkeeping.
 * @returns also the fields that differ and do not count
 */
export function resultAspects(before: Execution, after: Execution, said = "") {
  const aspects: EventAspect[] = [];
  const ignored: EventAspect[] = [];
  for (const [name, old, now] of pairs(before.results ?? [], after.results ?? [])) {
    if (!old || !now) {
      const { stopped, error } = old ? after : before;
      if (!stopped && !error) aspects.push({ kind: old ? "dropped" : "added", of: `run ${name}` });
      continue;
    }
    const calls = callAspects(old, now);
    aspects.push(...calls);
    if (calls.length > 0 || !hasEnded(old) || !hasEnded(now)) continue;
    for (const change of changedFields([decidedIn(old)], [decidedIn(now)])) {
      const of = `run ${name}: result${change.path}`;
      if (followClock(change.values, before, after)) continue;
      if (isBookkeeping(change, said)) ignored.push({ kind: "value", of });
      else aspects.push(fieldAspect(of, change.values));
    }
  }
  return { aspects, ignored };
}

/** The part of a result that is compared field by field. For a loop, that is its last answer. */
export function decidedIn({ value, turns }: EffectResult): unknown {
  return decided(turns ? turns.at(-1) : value) ?? null;
}

/** All tool calls of a loop. */
export function callsIn({ turns = [] }: Pick<EffectResult, "turns">): Decision {
  return { text: "", calls: turns.flatMap((one) => one.toolCalls) };
}

/** Pairs results by their keys, and the remaining ones of each name in their order. */
function* pairs(before: readonly EffectResult[], after: readonly EffectResult[]) {
  const [old, now] = [Map.groupBy(before, ({ id }) => id), new Set(after.map(({ id }) => id))];
  const left = Map.groupBy(
    before.filter(({ id }) => !now.has(id)),
    ({ name }) => name,
  );
  for (const one of after)
    yield [one.name, (old.get(one.id) ?? left.get(one.name))?.shift(), one] as const;
  for (const one of [...left.values()].flat()) yield [one.name, one, undefined] as const;
}

function hasEnded({ turns }: EffectResult): boolean {
  return turns === undefined || turns.at(-1)?.toolCalls.length === 0;
}

/** The calls that only the first loop makes. If the other was stopped, only the next step's count. */
function ownCalls(loop: EffectResult, other: EffectResult): Decision {
  const own = onlyIn(callsIn(loop), callsIn(other));
  if (hasEnded(other)) return { text: "", calls: own };
  // A loop that was stopped without a call of its own may still have made all of these.
  if (onlyIn(callsIn(other), callsIn(loop)).length === 0) return { text: "", calls: [] };
  const steps = (loop.turns ?? []).map((one) => one.toolCalls.filter((call) => own.includes(call)));
  return { text: "", calls: steps.find((one) => one.length > 0) ?? [] };
}

function callAspects(old: EffectResult, now: EffectResult): EventAspect[] {
  const found = aspectsOf(ownCalls(old, now), ownCalls(now, old));
  if (found.length === 0) return [...orderAspects(old, now), ...approvalAspects(old, now)];
  const tools = (how: string) =>
    found
      .filter(({ kind, of }) => kind === "tools" && of.endsWith(how))
      .map(({ of }) => of.slice(0, -how.length))
      .toSorted()
      .join(" and ");
  const [added, dropped] = [tools(" (added)"), tools(" (missing)")];
  const aspects = found
    .filter(({ kind }) => kind === "input")
    .map(({ of }): EventAspect => ({ kind: "input", of: `call ${of}` }));
  if (added) {
    const instead = dropped && ` in place of ${dropped}`;
    aspects.push({ kind: "added", of: `call ${added}${instead}` });
  } else if (dropped && hasEnded(now)) aspects.push({ kind: "dropped", of: `call ${dropped}` });
  return aspects;
}

function stepsOf({ turns = [] }: EffectResult) {
  return turns.flatMap(({ toolCalls }, step) =>
    toolCalls.map((call) => ({ name: call.name, key: callKey(call), step })),
  );
}

/** Finds the calls that now come in an earlier step than a call that they used to follow. */
function orderAspects(old: EffectResult, now: EffectResult): EventAspect[] {
  const recorded = Map.groupBy(stepsOf(old), ({ key }) => key);
  const calls = stepsOf(now).map(({ name, key, step }) => ({
    name,
    step,
    was: recorded.get(key)?.shift()?.step ?? NaN,
  }));
  const swapped = calls.flatMap((first) =>
    calls
      .filter(({ step, was }) => step > first.step && was < first.was)
      .map(({ name }) => `call ${first.name} before ${name}`),
  );
  return Array.from(new Set(swapped), (of) => ({ kind: "order", of }));
}

function approvalAspects(old: EffectResult, now: EffectResult): EventAspect[] {
  const [before, after] = [old.approvals ?? [], now.approvals ?? []];
  return [...new Set([...before, ...after])].flatMap((tool): EventAspect[] => {
    const times = (all: readonly string[]) => all.filter((one) => one === tool).length;
    const more = times(after) - times(before);
    if (more === 0 || !hasEnded(more > 0 ? old : now)) return [];
    return [{ kind: more > 0 ? "added" : "dropped", of: `ask before ${tool}` }];
  });
}

/** Reduces the answers of `plexus/llm` in a value to their decisions, and parses texts of JSON. */
function decided(value: unknown): unknown {
  if (typeof value === "string") {
    const object = /^\s*[{[`]/.test(value) ? jsonIn(value) : undefined;
    return typeof object === "object" ? { object } : value.trim();
  }
  if (Array.isArray(value)) return value.map(decided);
  if (!isObject(value)) return value;
  const fields = "costUsd" in value && "finishReason" in value ? answerFields(value) : value;
  return Object.fromEntries(Object.entries(fields).map(([key, one]) => [key, decided(one)]));
}

function answerFields({ text, messages, toolCalls, ...rest }: Record<string, unknown>): object {
  const said = Array.isArray(messages) ? messages : [{ toolCalls }];
  const calls = said.flatMap((one: { toolCalls?: Decision["calls"] }) => one.toolCalls ?? []);
  return {
    ...Object.fromEntries(Object.entries(rest).filter(([key]) => !OF_THE_CALL.has(key))),
    ...(!("object" in rest) && { text }),
    toolCalls: calls.map(({ name, input }) => ({ name, input })),
  };
}

function isBookkeeping({ path, values }: FieldChange, said: string): boolean {
  const field = /\.([^.[ ]+)[^.]*$/.exec(path)?.[1];
  if (field === undefined || WRITTEN.test(path) || said.includes(`"${field}"`)) return false;
  if (BOOKKEEPING.some((pattern) => pattern.test(path))) return true;
  const isNewId = (one: unknown) =>
    typeof one === "string" && UUID.test(one) && !said.includes(one);
  return values.length > 0 && values.every(isNewId);
}
