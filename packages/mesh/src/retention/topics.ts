import { MeshError } from "@plexus/core";
import { GATEWAY_TASKS, type TopicInfo } from "../transport/stores/topic-status.ts";
import { neededEvents } from "./needed-events.ts";
import type { Pass, Tally } from "./pass.ts";
import { ageOf, type Retention } from "./policy.ts";

/** The age of a topic's events. An age for all leaves out the topics that others look after. */
export function ageOfTopic(ages: Retention["topics"], { topic, stream }: TopicInfo) {
  const isNamed = typeof ages === "object" && Object.hasOwn(ages, topic);
  const isExempt = stream !== undefined || topic === GATEWAY_TASKS;
  return isExempt && !isNamed ? undefined : ageOf(ages, topic);
}

/** Deletes the old events of a topic, up to the first one that a subscriber still needs. */
export async function pruneTopic(
  pass: Pass,
  { topic, stream: existing }: TopicInfo,
  ageMs: number,
  tally: Tally,
): Promise<void> {
  if (existing !== undefined) {
    const text = `Its events are in stream ${existing}, which Plexus does not own. Change that stream's limits.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  const stream = pass.session.topics.services.store.stream(topic);
  const aged = await pass.aged(stream, ageMs);
  if (aged === undefined || aged.bytes === 0) return;
  const lastOld = await pass.lastOld(stream, aged);
  if (lastOld < aged.first) return;
  const needs = await pass.ask(() => neededEvents(pass, topic, stream));
  const [need] = needs.filter(({ from }) => from <= lastOld).toSorted((a, b) => a.from - b.from);
  const upTo = need ? need.from - 1 : lastOld;
  pass.throwIfCanceled();
  if (upTo >= aged.first)
    tally.deleted = pass.dryRun ? upTo - aged.first + 1 : await pass.purge(stream, ">", upTo);
  tally.bytes = tally.deleted * aged.bytes;
  if (need)
    tally.problem = `The events from ${Math.max(need.from, aged.first)} on are kept for ${need.by}. Prune again when it has handled them: see plexus topic lag '${topic}'`;
}
