import {
  MeshError,
  isToken,
  type Attachment,
  type ConversationEntry,
  type MessageEntry,
  type ReportEntry,
  type SharedBudget,
  type WhileBusy,
  type WrittenPart,
} from "@plexus/core";
import { z } from "zod";

export const WHILE_BUSY = ["wait", "steer", "replace"] as const satisfies WhileBusy[];

/** Validates a value with `schema`, and types the value as the more specific `T`. */
export const shaped = <T>(schema: z.ZodType) =>
  z.custom<T>((value) => schema.safeParse(value).success);

const count = z.number().int().nonnegative();
const call = z.object({ id: z.string(), name: z.string(), input: z.unknown() });
/** Accepts only assistants' budget names, because a budget of another name would replace the limit of the mesh or of a tenant. */
const budgets = z.array(
  shaped<SharedBudget>(z.object({ name: z.string().regex(/^(?:turn|chat|user):/) })),
);
const contexts = { context: z.unknown().optional(), pageContext: z.unknown().optional() };
/** `contextType` lists the fields of `context` that the sender's own schema does not know. */
const sentContexts = { ...contexts, contextType: z.string().optional() };
const stage = z.enum(["before", "after"]);
const part = { turn: z.string(), part: count };
/** The inputs that the sender of a stop or a deletion has begun to send before it, and that no owner has confirmed yet. */
const sending = z
  .array(z.object({ id: z.string(), ticket: count, replaces: z.string().optional() }))
  .optional();
const recorded = z.union([
  z.object({
    type: z.enum(["reply", "tool-result", "question", "steer", "note"]),
    effect: z.string(),
  }),
  z.object({ type: z.literal("attempt"), number: count, colleagues: z.array(z.string()) }),
]);

/** The input schemas of an assistant's commands. */
export const INPUTS = {
  send: z.object({
    ...sentContexts,
    text: z.string(),
    attachments: z.array(z.custom<Attachment>()).optional(),
    parts: shaped<MessageEntry["parts"]>(
      z.array(z.object({ type: z.string().regex(/^(?:text$|file$|data-)/) })),
    ).optional(),
    metadata: z.unknown().optional(),
    /** Only asks whether the message of this id and these sizes in bytes would be accepted. The `text` is then empty. */
    announces: z.object({ id: z.string(), text: count, files: count }).optional(),
    /** The host refuses the message if it has accepted another one, or a regeneration, after this log position. */
    follows: count.optional(),
    whileBusy: z.enum(WHILE_BUSY).optional(),
    unattended: z.boolean().optional(),
    awaitsJobs: z.boolean().optional(),
    caller: z
      .object({
        chain: z.array(z.string()).min(1),
        labels: z.array(z.string().regex(/^~[\w-]{1,64}$/)).optional(),
        speakers: z.array(z.string()).optional(),
        conversation: z.string(),
        turn: z.string(),
        budgets: budgets.optional(),
        generation: count.optional(),
        jobDepth: count.optional(),
        tree: z.object({ id: z.string(), total: z.number() }).optional(),
        about: z.string().min(1).optional(),
      })
      .optional(),
  }),
  regenerate: z.object(sentContexts).nullish(),
  retry: z.object({ turn: z.string() }),
  replacing: z.object({ replaces: z.string(), comparedAt: count.optional() }),
  switchBranch: z.object({ to: z.string(), replaces: z.string(), comparedAt: count.optional() }),
  rewind: z.object({ turns: z.array(z.string()) }),
  import: z.object({ messages: z.string().startsWith("["), context: contexts.context }),
  fork: z.object({ source: z.string(), before: z.string().optional() }),
  upgraded: z.object({ command: z.string(), input: z.unknown() }),
  report: z.object({
    ...contexts,
    assistant: z.string(),
    text: z.string(),
    waiting: z.array(call),
    cost: shaped<ReportEntry["cost"]>(
      z.object({ inputTokens: z.number(), outputTokens: z.number(), costUsd: z.number() }),
    ),
    asked: shaped<ReportEntry["asked"]>(z.array(z.object({ id: z.string(), call }))),
    settled: shaped<ReportEntry["settled"]>(
      z.array(z.object({ answer: z.object({ type: z.literal("answer"), id: z.string() }), call })),
    ),
  }),
  answer: z.object({
    question: z.string(),
    approved: z.boolean(),
    reason: z.string().optional(),
    by: z.string().optional(),
    via: z.string().optional(),
    ended: z.enum(["expired", "withdrawn"]).optional(),
    /** Tells the audit trail that the user withdrew the request. `asUser` cannot say so: users may withdraw requests only staff may approve. */
    withdrawer: z.literal("user").optional(),
    /** True if the conversation's user answers. The user may answer only for the tools in `userApproves`. */
    asUser: z.boolean().optional(),
  }),
  answerAll: z.object({
    answers: z
      .array(
        z.object({
          question: z.string(),
          approved: z.boolean(),
          reason: z.string().optional(),
          output: z.unknown().optional(),
          error: z.string().optional(),
        }),
      )
      .min(1),
    by: z.string().optional(),
    asUser: z.boolean().optional(),
    /** If true, the answers trigger no model call, because the user's next message follows and its turn reads them. */
    quiet: z.boolean().optional(),
  }),
  checkOutput: z.object({ ...contexts, thread: z.string(), tool: z.string(), output: z.unknown() }),
  modelOutputs: z.object({
    thread: z.string(),
    context: contexts.context,
    results: z.array(
      z.object({
        tool: z.string(),
        toolCallId: z.string(),
        input: z.unknown(),
        output: z.unknown(),
      }),
    ),
  }),
  stop: z.object({
    turn: z.string().optional(),
    /** Stops only the work on this message, or on the messages sent by this turn of a calling assistant, even if they still wait. */
    asked: z.string().optional(),
    sending,
  }),
  /** Spares a colleague's conversation if its caller has a later generation than `upTo`. */
  delete: z.object({ upTo: count.optional(), sending }).nullish(),
  /** A colleague's work for the asking `turn`, or as the job with the conversation `job`. */
  inquiry: z.object({
    inquiry: z.object({
      assistant: z.string(),
      generation: count,
      turn: z.string().optional(),
      job: z.string().optional(),
    }),
  }),
  greet: z.object({ home: z.string().refine(isToken) }).nullish(),
  speak: z.object({
    ...part,
    /** The name of the assistant that the conversation belongs to, as opposed to one that took a hand-off. */
    home: z.string().refine(isToken),
    thread: z.string(),
    budgets,
    /** See `TurnContext.about`. */
    about: z.string().min(1).optional(),
    /** True if the conversation's owner is draining: the assistant should finish its running steps, and start no new ones. */
    pause: z.boolean(),
    /** The kinds of checks that the conversation's own assistant has, and how long they may take. */
    checks: z.object({ stages: z.array(stage), timeoutMs: z.number() }).optional(),
  }),
  check: z.object({
    check: z.object({ stage, subject: z.looseObject({ text: z.string() }) }).optional(),
  }),
  relay: z.object({
    ...part,
    attempt: count,
    entries: z.array(shaped<ConversationEntry>(recorded)),
    draft: z
      .object({
        more: z.object({ offset: z.int().min(0), list: z.array(z.string()) }).optional(),
        number: count,
        offset: count,
        text: z.string(),
      })
      .optional(),
    progress: z
      .array(
        z.object({
          call: z.string(),
          value: z.unknown(),
          from: z.array(z.string()).optional(),
          isShown: z.literal(true).optional(),
          tool: z.string().optional(),
          slot: z.string().optional(),
          index: count.optional(),
          preceding: z.array(z.custom<WrittenPart>()).optional(),
        }),
      )
      .optional(),
  }),
};

/** The input that a schema of {@link INPUTS} accepts. Senders may pass readonly lists. */
export type InputOf<K extends keyof typeof INPUTS> = Immutable<z.output<(typeof INPUTS)[K]>>;

export type Immutable<T> = T extends readonly (infer Item)[]
  ? readonly Item[]
  : T extends object
    ? { readonly [Key in keyof T]: Immutable<T[Key]> }
    : T;

/** Parses a command's input. Throws `INVALID_INPUT`. */
export function parse<T>(schema: z.ZodType<T>, input: unknown): T {
  const parsed = schema.safeParse(input);
  if (parsed.success) return parsed.data;
  throw new MeshError("INVALID_INPUT", z.prettifyError(parsed.error));
}
