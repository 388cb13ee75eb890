import { getOrInsert } from "@plexus/core";
import { coalesced } from "../../base/single-flight.ts";
import { listenerTurns, type Turn } from "../dead-letters/wait-limit.ts";
import type { PositionLog } from "./position-log.ts";
import type { ListenerSubscription } from "./subscription.ts";

/** Lets the tasks that this process executes for a listener find the events that they hold up. */
export function shareTurns(subscription: ListenerSubscription, newLog: () => PositionLog): void {
  const { tasks, topics, on, name } = subscription;
  const listeners = getOrInsert(listenerTurns, tasks, () => new Map());
  // Such a key also waits for a dead letter, so ending a wait would not let its events go on.
  if (on.afterDeadLetter === "wait") return void listeners.delete(name);
  const { js } = topics;
  const { stream, subject } = topics.store.source(on.topic);
  const readPosition = coalesced(() => newLog().read());

  async function behind(id: string): ReturnType<Turn["behind"]> {
    const keys = (await readPosition())?.keys;
    const [entry, open] = [...(keys ?? [])].find(([, { task }]) => task?.id === id) ?? [];
    const key = keys?.get(open?.task?.retry?.key ?? entry ?? NaN);
    const waiting = key?.events.slice(key.task ? 1 : 0) ?? [];
    const oldest =
      waiting[0] === undefined ? undefined : await js.next(stream, subject, waiting[0]);
    if (oldest === undefined) return undefined;
    const count = waiting.filter((sequence) => sequence >= oldest.sequence).length;
    return count > 0 ? { count, storedAt: oldest.storedAt } : undefined;
  }

  listeners.set(name, (id: string) => ({ js, stream, behind: () => behind(id) }));
}
