// Every send that is unsafe to repeat passes through here, whatever kind of work makes it.
import { isMeshError, runningNode, tracing } from "@plexus/core";
import type { ErrorCode, RepeatableWork, RepeatedSend } from "@plexus/core";
import { currentScope } from "./handler-context.ts";
import type { Runtime } from "./runtime.ts";

const WITH_ID = "Give it an id that is the same in every execution, such as one made of context.id";
const IN_EFFECT = "Make it the last step of an effect of its own";

/** For each kind of send: how a warning names it, and how to make it safe. */
const KINDS = {
  call: [
    "the call",
    `It is not idempotent. ${IN_EFFECT}, or make it safe to repeat and declare it idempotent`,
  ],
  command: ["the command", WITH_ID],
  update: ["an update of the state", `${IN_EFFECT}, or use a command with an id`],
  task: [
    "the task",
    "Give it a key that is the same in every execution, such as one made of context.id",
  ],
  event: ["an event of the topic", WITH_ID],
  "plain-event": ["an event of the plain topic", `${IN_EFFECT}, or emit it on a durable topic`],
  append: ["an append to the journal", WITH_ID],
} as const;

/** A send that fails with one of these may have acted all the same. */
const UNDECIDED: ReadonlySet<ErrorCode> = new Set([
  "TIMEOUT",
  "DEADLINE_EXCEEDED",
  "AGENT_LOST",
  "CANCELED",
  "NOT_CONNECTED",
]);

/** True for an error that leaves open whether its send has taken effect. */
export function isUndecided(error: unknown): boolean {
  return isMeshError(error) && UNDECIDED.has(error.code);
}

export interface UnsafeSend {
  readonly runtime: Pick<Runtime, "log" | "metrics">;
  readonly kind: keyof typeof KINDS;
  /** The name of the capability, command, state, topic or journal. */
  readonly target: string;
}

/**
 * Notes a send of the running handler or node, and reports it if an earlier execution has made it
 * too. Call the result when the send has ended. Undefined if the running code is executed only once.
 */
export function noteUnsafeSend(send: UnsafeSend): ((hasActed: boolean) => void) | undefined {
  const scope = currentScope();
  scope?.noteUnsafeSend?.();
  const [ofNode, ofHandler] = [runningNode.sends(), scope?.sends()];
  if (ofNode === undefined && ofHandler === undefined) return undefined;
  const name = `${send.kind} ${send.target}`;
  const counted = [ofNode, ofHandler]
    .filter((sends) => sends !== undefined)
    .map((sends) => ({ work: sends.work, end: sends.add(name, tracing.step()?.step) }));
  return (hasActed) => {
    let isReported = false; // a graph inside a handler may know of the same repeat
    for (const { work, end } of counted) {
      const reportOnce = (repeated: RepeatedSend | undefined): void => {
        if (repeated === undefined || isReported) return;
        isReported = true;
        report(send, work, repeated, scope?.id);
      };
      void end(hasActed)?.then(reportOnce);
    }
  };
}

/** Makes a send, and notes it. @param hasActed false for a mere read */
export function sendUnsafely<T>(
  send: UnsafeSend,
  start: () => Promise<T>,
  hasActed: (result: T) => boolean = () => true,
): Promise<T> {
  const end = noteUnsafeSend(send);
  if (end === undefined) return start();
  return (async () => {
    try {
      const result = await start();
      end(hasActed(result));
      return result;
    } catch (error) {
      end(isUndecided(error));
      throw error;
    }
  })();
}

/** Sends at once, unless the host has stalled. Then it rejects if another host has the task by now. */
export function afterStallCheck<T>(send: () => Promise<T>): Promise<T> {
  const checking = currentScope()?.checkStall?.();
  return checking ? checking.then(send) : send();
}

function report(
  { runtime, kind, target }: UnsafeSend,
  { owner: agent, handler }: RepeatableWork,
  { after, isNew }: RepeatedSend,
  id: string | undefined,
): void {
  runtime.metrics.unsafeRepeats.with({ agent, kind, target }).value++;
  if (!isNew) return;
  const [noun, cure] = KINDS[kind];
  const repeat = after
    ? `has repeated ${noun} ${target}, because its earlier execution ${after}`
    : `may have repeated ${noun} ${target}, because the host of its earlier execution was lost`;
  runtime.log.warn({ agent, kind, target, id }, `${handler} ${repeat}. ${cure}.`);
}
