import { z } from "zod";
import { toMs } from "../base/duration.ts";
import { assertParts, asserterFor } from "./declaration.ts";
import type { DurableTopic } from "./durable-topic.ts";
import type { Protected, Protection } from "./protection.ts";
import { topic, type Topic } from "./topic.ts";

/** The event that reports a dead letter. It lacks the input, which its readers may not see. */
export interface DeadLetterEvent {
  /** The id of the task and of its dead letter, for `mesh.tasks.deadLetters`. */
  task: string;
  agent: string;
  capability: string;
  /** The event that a listener's task has handled. With `gather`, `ids` has the whole group. */
  event?: { id: string; key: string; ids?: string[] | undefined } | undefined;
  error: { code: string; message: string };
}

/** A topic made by {@link deadLetterTopic}. */
export interface DeadLetterTopic extends Topic<z.ZodType<DeadLetterEvent, DeadLetterEvent>, never> {
  readonly reportsDeadLetters: true;
}

const SCHEMA = z.object({
  task: z.string(),
  agent: z.string(),
  capability: z.string(),
  event: z
    .object({ id: z.string(), key: z.string(), ids: z.array(z.string()).optional() })
    .optional(),
  error: z.object({ code: z.string(), message: z.string() }),
});
const OPTIONS = ["description", "durable", "protection"];
/** A host's role may not read the topic, so only the broker can drop the copy after a crash. */
const DEDUPE_MS = 86_400_000;

/**
 * Declares a durable topic that gets one event for each dead letter of the capabilities that name
 * it. An event has the key of the failed event, or else the task's id. `dedupe` defaults to a day.
 *
 * @example
 * ```ts
 * import { agent, deadLetterTopic, topic } from "plexus";
 * import { z } from "zod";
 *
 * const Orders = topic("orders", { schema: z.string(), durable: true });
 * const Failures = deadLetterTopic("failures");
 *
 * const Shop = agent("shop", {
 *   capabilities: {
 *     ship: { on: Orders, durable: { deadLetterTopic: Failures } },
 *     apologize: { on: Failures },
 *   },
 * });
 * ```
 */
export function deadLetterTopic(
  name: string,
  options: Protected & { readonly description?: string; readonly durable?: DurableTopic } = {},
): DeadLetterTopic {
  const assert = asserterFor(`Topic ${name}:`);
  assertParts(`Topic ${name}`, options);
  const stray = Object.keys(options).find((one) => !OPTIONS.includes(one));
  assert(stray === undefined, `deadLetterTopic() takes ${OPTIONS.join(", ")}, not ${stray}`);
  assert(typeof name === "string" && !name.includes("{"), "its name is a text without parameters");
  const { keep = DEDUPE_MS, dedupe = Math.min(toMs(keep), DEDUPE_MS) } = options.durable ?? {};
  const declared = topic(name as "any", {
    ...options,
    schema: SCHEMA,
    durable: { ...options.durable, dedupe },
    key: ({ event, task }) => event?.key ?? task,
  });
  return { ...declared, reportsDeadLetters: true };
}

/** The parts of a capability that concern its dead letters. */
interface Reporting {
  readonly on?: { readonly topic: Topic };
  readonly durable?: true | { readonly deadLetterTopic?: DeadLetterTopic };
}

/** The topics on which an agent's hosts report dead letters. */
export function deadLetterTopicsOf(capabilities: Record<string, Reporting>): DeadLetterTopic[] {
  return Object.values(capabilities).flatMap(({ durable }) => topicIn(durable) ?? []);
}

/**
 * Throws `INVALID_CONTRACT` if a capability misplaces its topic for dead letters, or cannot use it.
 * @param name names the capability in errors
 * @param protection that of the capability's agent
 */
export function checkDeadLetterTopic(
  name: string,
  capability: Reporting,
  protection: Protection | undefined,
): void {
  const assert = asserterFor(`${name}:`);
  const { on, durable } = capability;
  const named = topicIn(durable);
  const given: unknown[] = [...Object.values(capability), ...Object.values(durable ?? {})];
  const all = given.filter((one) => (one as DeadLetterTopic | undefined)?.reportsDeadLetters);
  assert(
    all.length === (named ? 1 : 0),
    "name the topic for dead letters as in durable: { deadLetterTopic: Failures }",
  );
  if (named === undefined) return;
  assert(
    named.name !== on?.topic.name,
    `it listens to ${named.name}, so its own dead letters would come back to it for ever`,
  );
  assert(
    protection !== "confidential" || named.protection === "confidential",
    `its errors and keys are confidential, so topic ${named.name} needs protection: "confidential"`,
  );
}

function topicIn(durable: Reporting["durable"]): DeadLetterTopic | undefined {
  return durable === true ? undefined : durable?.deadLetterTopic;
}
