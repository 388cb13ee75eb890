import { isDeepStrictEqual } from "node:util";
import type { Mesh, RequestStart, RequestStep } from "@plexus/mesh";
import type { ExplainedRequest, ExplainedStep, Spending } from "./explanation.ts";
import { Findings, boundedValue } from "./findings.ts";
import { ofQuestions } from "./of-questions.ts";

const MAX_STEPS = 10_000;
/** A larger tree is folded by capability. */
const MAX_SHOWN = 60;
/** A folded tree keeps this many steps at its top, above the explained step, and below it. */
const KEPT = 6;

/** Describes the tree around a task or event, whose step is `focus`. Both are undefined if that is not stored. */
export async function ofRequest(
  mesh: Mesh,
  start: RequestStart,
  found: Findings,
  { most = MAX_STEPS, signal }: { most?: number; signal?: AbortSignal | undefined },
): Promise<{ request: ExplainedRequest | undefined; focus: RequestStep | undefined }> {
  const { focus, missing } = await mesh.tasks.requests.read(start, most, signal);
  const request = focus && (await describe(mesh, focus, found, missing.size > 0));
  for (const line of missing) found.missing.add(line);
  return { request, focus };
}

async function describe(
  mesh: Mesh,
  focus: RequestStep,
  found: Findings,
  lacksRecords: boolean,
): Promise<ExplainedRequest> {
  const path = [focus];
  for (let above = focus.parent; above; above = above.parent) path.unshift(above);
  const all = depthFirst(path[0]!);
  const isFolded = all.length > MAX_SHOWN;
  const near = new Set([
    ...path.slice(0, KEPT),
    ...path.slice(-KEPT),
    ...focus.children.slice(0, KEPT),
  ]);
  const depths = new Map<RequestStep | undefined, number>();
  const steps: ExplainedStep[] = [];
  for (const step of isFolded ? near : all) {
    const depth = (depths.get(step.parent) ?? steps.at(-1)?.depth ?? -1) + 1;
    const skipped = step.parent && !depths.has(step.parent) ? path.length - 2 * KEPT : 0;
    depths.set(step, depth);
    const shown = await describeStep(mesh, step, found);
    if (skipped > 0) shown.notes.unshift(`after ${skipped} further steps`);
    const repeatsInput =
      step.parent?.kind === "event" && isDeepStrictEqual(step.input, step.parent.input);
    steps.push({ ...shown, depth, repeatsInput, isAsked: step === focus });
  }
  for (const line of gapsIn(all)) found.missing.add(line);
  const tasks = all.filter(({ kind }) => kind === "task");
  const times = all.flatMap(({ at }) => at ?? []).toSorted((a, b) => a - b);
  const capabilities = Array.from(
    Map.groupBy(
      all.filter(({ kind }) => kind === "task" || kind === "models"),
      ({ name }) => name,
    ),
    ([name, same]) => ({
      name,
      states: Array.from(
        Map.groupBy(same, ({ state }) => state),
        ([state, { length }]) => (state ? `${length} ${state}` : "other work"),
      ).join(", "),
      example: (same.find(({ state }) => state === "failed") ?? same[0])?.id,
      ...spendingOf(same),
    }),
  );
  return {
    tasks: tasks.filter(({ id }) => id).length,
    events: all.filter(({ kind }) => kind === "event").length,
    ms: (times.at(-1) ?? 0) - (times[0] ?? 0),
    ...spendingOf(all),
    isPartial: lacksRecords || all.some(mayHaveCostMore),
    steps,
    folded: isFolded ? capabilities : [],
  };
}

function depthFirst(root: RequestStep): RequestStep[] {
  const [ordered, due] = [[] as RequestStep[], [root]];
  for (let step = due.pop(); step; step = due.pop()) {
    ordered.push(step);
    due.push(...step.children.toSorted((a, b) => (a.at ?? 0) - (b.at ?? 0)).toReversed());
  }
  return ordered;
}

async function describeStep(mesh: Mesh, step: RequestStep, found: Findings) {
  const { kind, id, name, state, at, eventId, from, attempt = 1, group = [] } = step;
  const own = new Findings();
  const details = await step.details?.();
  for (const effect of details?.effects ?? []) own.effect(effect.name, effect.value, effect.at);
  own.attempts(details?.history ?? []);
  if (details && id)
    await found.read("Questions to people", () => ofQuestions(mesh, id, step, own));
  for (const line of own.missing) found.missing.add(line);
  const [letters, code] = step.ledger?.deadLetters ?? [];
  const notes = [
    !step.parent && from && `${eventId} from ${from}`,
    group.length > 1 && `a group of ${group.length} events`,
    letters &&
      `retried after ${letters > 1 ? `${letters} dead letters` : "a dead letter"} (${code})`,
    attempt > 1 && `attempt ${attempt}`,
    step.reason,
  ].filter((note) => typeof note === "string");
  const facts = own.parts
    .flatMap((part) => part.facts)
    .toSorted((a, b) => (a.at ?? 0) - (b.at ?? 0));
  const input = boundedValue(step.input);
  return {
    kind,
    id,
    name,
    state,
    at,
    eventId,
    group: step.group,
    input,
    notes,
    facts,
    ...spendingOf([step]),
  };
}

function spendingOf(steps: readonly RequestStep[]): Spending {
  const sum = (field: "nanoUsd" | "modelCalls") =>
    steps.reduce((total, { ledger }) => total + (ledger?.[field] ?? 0), 0);
  const unpriced = steps.some(({ ledger }) => ledger?.unpriced);
  return { modelCalls: sum("modelCalls"), costUsd: sum("nanoUsd") / 1e9, unpriced };
}

function mayHaveCostMore({ kind, id, at, state, ledger, group = [] }: RequestStep): boolean {
  if (kind !== "task") return false;
  const isOpenOrGone = id ? at === undefined : state !== "skipped" && state !== "debounced";
  return isOpenOrGone || (ledger?.interrupted ?? state === "canceled") || group.length > 1;
}

/** Yields what the sum of a tree leaves out, and what it shares with other trees. */
function* gapsIn(steps: readonly RequestStep[]): Generator<string> {
  const gaps: [(step: RequestStep) => unknown, string][] = [
    [
      ({ state }) => state === "expired" || state === "unknown",
      "the records have expired or were never made, so the cost is unknown and consequences may be missing",
    ],
    [({ ledger }) => ledger?.unpriced, "a model has no known price"],
    [
      ({ ledger, state }) => ledger?.interrupted ?? state === "canceled",
      "an execution may have been cut short, and its model calls after its last effect are not measured",
    ],
    [
      ({ kind }) => kind === "command" || kind === "call",
      "the tasks and later events of a command, run or direct call may not be shown",
    ],
    [
      ({ kind }) => kind === "subscription",
      "a subscription records neither its outcome nor what it sends",
    ],
    [
      ({ group = [] }) => group.length > 1,
      "a group and its consequences count once and in full, also in the requests of its other events, except for model calls outside tasks, which count for its first event",
    ],
  ];
  for (const [applies, text] of gaps) {
    const names = new Set(steps.filter(applies).map(({ name }) => name));
    if (names.size > 0) yield `${[...names].join(", ")}: ${text}.`;
  }
  if (steps.length > 1)
    yield "The cost covers the calls through openModels(), which needs fleet: mesh outside tasks. Other clients of models are not measured.";
}
