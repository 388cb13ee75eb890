import {
  approvalSchema,
  conversationAt,
  toJsonSchema,
  type AnswerEntry,
  type ApprovalRequest,
  type Checkpointer,
  type ConversationEntry,
  type OpenQuestion,
  type StoredRecord,
} from "@plexus/core";
import { decodeEvents, decodeParts } from "../storage/record.ts";
import type { ThreadQuestion } from "./questions.ts";

type Closed = NonNullable<ThreadQuestion["closed"]>;

type Input = Pick<OpenQuestion, "id" | "request">;

/** The fields of a conversation's state that this file reads. */
interface Snapshot {
  readonly questions: OpenQuestion[];
  readonly waiting: Input[];
  readonly turn?: { readonly inputs: Input[] };
}

let schema: unknown;
/** Staff can only decline a call that waits for a value from the user. */
const DECLINE = {
  anyOf: [
    { type: "boolean", const: false },
    { type: "string", const: "no" },
    {
      type: "object",
      properties: { approved: { type: "boolean", const: false }, reason: { type: "string" } },
      required: ["approved"],
    },
  ],
};

/**
 * Reads the questions of a conversation with an assistant from its records.
 * @param whole also returns the questions that were closed before the last snapshot
 */
export async function readConversationQuestions(
  store: Checkpointer & {
    readOnwards(thread: string, position: number): AsyncIterable<StoredRecord[]>;
  },
  thread: string,
  whole: boolean,
): Promise<ThreadQuestion[]> {
  const stored = whole ? undefined : await store.read(thread);
  const snapshot = stored?.snapshot;
  // The whole log holds every file of the conversation, so it is read page by page.
  const pages = stored ? [stored.records] : store.readOnwards(thread, 0);
  const state = snapshot && (decodeParts(snapshot.parts)[0] as Snapshot);
  const found = new Map<string, OpenQuestion & { closed?: Closed }>(
    state?.questions.map((one) => [one.id, one]),
  );
  // A question inherits the request of its turn, which is that of the first input.
  const requests = new Map(state?.waiting.map(({ id, request }) => [id, request]));
  let ofTurn = state?.turn?.inputs[0]?.request;
  for await (const { event, at, position } of entriesIn(pages)) {
    if ("request" in event && "id" in event) requests.set(event.id, event.request);
    if (event.type === "turn-start") ofTurn = requests.get(event.inputs[0]!);
    else if (event.type === "question")
      found.set(event.id, { ...(ofTurn && { request: ofTurn }), ...event, askedAt: at, position });
    else if (event.type === "answer") {
      const question = found.get(event.id);
      requests.set(event.id, question?.request);
      if (question) question.closed = closedBy(event, at);
    } else if (event.type === "deleted") {
      // For a deleted conversation, keep how each question ended, but drop its input and its answer.
      for (const [id, one] of found) {
        const closed: Closed = { state: "withdrawn", at, ...one.closed, answer: undefined };
        found.set(id, { ...one, call: { ...one.call, input: undefined }, closed });
      }
    }
  }
  const { id: conversation, user, tenant } = conversationAt(thread);
  schema ??= { ...toJsonSchema(approvalSchema, "input") };
  // Skip questions of an assistant that was called as a tool. They are listed under that assistant's own conversation.
  const own = [...found.values()].filter(({ from }) => from === undefined);
  return Array.from(own, ({ id: key, call, held, outputSchema, askedAt, position, ...more }) => {
    const [closed, cascade] = [more.closed, more.request?.chain?.cascade];
    const common = { key, tenant, askedAt, position, cascade, ...(closed && { closed }) };
    const where = { conversation, ...(user && { user }) };
    if (outputSchema) {
      const question = `The tool ${call.name} waits for the user's answer in conversation ${conversation}. Staff can only decline it, with "no".`;
      const value = { question, tool: call.name, input: call.input, answeredBy: "user", ...where };
      return { ...common, value, schema: DECLINE };
    }
    const request: ApprovalRequest = { tool: call.name, input: call.input, approve: "yes or no" };
    const ofCheck = held && { held: "reply" in held ? "reply" : "message" };
    return { ...common, value: { ...request, ...ofCheck, ...where }, schema };
  });
}

async function* entriesIn(
  pages: AsyncIterable<readonly StoredRecord[]> | (readonly StoredRecord[])[],
) {
  for await (const records of pages) yield* decodeEvents<ConversationEntry>(records);
}

function closedBy(entry: AnswerEntry, at: number): Closed {
  const { approved, reason, by, via, ended, command } = entry;
  // The inbox does not show the value that a user has given.
  if ("output" in entry || "error" in entry) return { state: "answered", at, by, ticket: command };
  const given = reason === undefined ? approved : { approved, reason };
  const answer = ended === "withdrawn" ? undefined : given;
  return { state: ended ?? "answered", at, answer, by, via, ticket: command };
}
