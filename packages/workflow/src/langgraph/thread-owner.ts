// A hosted thread belongs to the first tenant that runs it. The owner is an empty checkpoint in a
// namespace of its own, so that every checkpointer can keep it, and deletes it with the thread.
import { currentWork } from "@plexus/core";
import { assertOwnThread } from "../model/run.ts";
import type { LangGraph } from "./thread-state.ts";

interface Saver {
  getTuple(config: object): Promise<{ readonly metadata?: { tenant?: string } } | undefined>;
  put(config: object, checkpoint: object, metadata: object, changed: object): Promise<unknown>;
}

const NAMESPACE = "__plexus_owner";
const ID = "00000000-0000-6000-8000-000000000000"; // sorts before all of LangGraph's ids
const EMPTY = { v: 4, id: ID, channel_values: {}, channel_versions: {}, versions_seen: {} };

/**
 * Throws `CONFLICT` if the running work is for one tenant, and another has used the thread.
 * @returns a function that gives the thread to the work's tenant, if it has no owner yet
 */
export async function checkOwner(
  { checkpointer }: LangGraph,
  configurable: { readonly thread_id: string },
): Promise<(() => Promise<unknown>) | undefined> {
  const work = currentWork();
  const { tenant } = work;
  if (tenant === undefined || !checkpointer) return undefined;
  const saver = checkpointer as Saver;
  const config = { configurable: { ...configurable, checkpoint_ns: NAMESPACE } };
  const name = (await saver.getTuple(config))?.metadata?.tenant;
  if (name === undefined) {
    const metadata = { source: "update", step: -1, parents: {}, tenant };
    return () => saver.put(config, { ...EMPTY, ts: new Date().toISOString() }, metadata, {});
  }
  assertOwnThread(work, { tenant: { name } }, configurable.thread_id);
  return undefined;
}
