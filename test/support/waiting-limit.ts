import { afterAll, beforeAll } from "vitest";
import { waitingLimit } from "../../packages/mesh/src/durable/tasks/workers/waiting-tasks.ts";

/** Lowers the limit of waiting handlers for one file or suite. Later files share its worker. */
export function lowerWaitingLimit(handlers: number): void {
  const usual = waitingLimit.handlers;
  beforeAll(() => void (waitingLimit.handlers = handlers));
  afterAll(() => void (waitingLimit.handlers = usual));
}
