import type { Session } from "@openai/agents";

/** The methods by which the SDK's runner changes a session. */
const WRITES = new Set<unknown>([
  "addItems",
  "addItemsWithCompactionOwnership",
  "applyHistoryTransaction",
  "clearSession",
  "replaceHistoryWithCompaction",
  "runCompaction",
]);

/**
 * A view of a session that queues its writes in `writes`. The SDK stores an approved tool's result
 * at once, and a stream's input even if the run fails, so each retry would store them again.
 */
export function withQueuedWrites(session: Session, writes: (() => unknown)[]): Session {
  return new Proxy(session, {
    get(_, member) {
      const value: unknown = Reflect.get(session, member);
      if (typeof value !== "function") return value;
      if (!WRITES.has(member)) return value.bind(session) as unknown;
      return (...given: unknown[]) => void writes.push(() => value.apply(session, given));
    },
  });
}
