import { getOrInsert } from "@plexus/core";
import type { Scope, TaskContext } from "../../runtime/handler-context.ts";
import { idleUntil } from "../../runtime/suspects/quarantine.ts";

/** The event that a listening capability handles. With `gather`, it is the oldest of the group. */
export interface HandledEvent {
  /** The `id` that the event was published with, or else a generated id. */
  readonly id: string;
  /** The key within which the event keeps its order, cut to 255 characters. */
  readonly key: string;
  /** The event's sequence in the topic's stream. */
  readonly sequence: number;
  /** When the event was stored, in milliseconds since the epoch by the broker's clock. */
  readonly storedAt: number;
  /** With `gather`, the ids of all events of the group, in order. */
  readonly ids?: readonly string[];
}

/** The context argument of a listening capability's handler. */
export interface ListenerContext extends TaskContext {
  /** Undefined if the capability was called, or its task was submitted, without an event. */
  readonly event?: HandledEvent | undefined;
}

const openQuestions = new WeakMap<Scope, Set<string>>();

/** Awaits a person's answer in a listener's handler. The handler releases its slot meanwhile, so that other keys can run. */
export function awaitingAnswer<T>(scope: Scope, question: string, answer: Promise<T>): Promise<T> {
  const open = getOrInsert(openQuestions, scope, () => new Set<string>()).add(question);
  return idleUntil(scope.waiting(answer.finally(() => open.delete(question))));
}

/** The id of a question whose answer a listener's handler is waiting for. */
export function awaitedQuestion(scope: Scope): string | undefined {
  return openQuestions.get(scope)?.values().next().value;
}
