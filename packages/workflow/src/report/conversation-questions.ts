import {
  approvalIn,
  approvalSchema,
  conversationAt,
  isMeshError,
  toJsonSchema,
  type AnswerEntry,
  type ApprovalRequest,
  type Checkpointer,
  type ConversationEntry,
  type OpenQuestion,
  type StoredRecord,
} from "@plexus/core";
import { decodeEvents, decodeParts } from "../storage/record.ts";
import type { ThreadQuestion, ThreadQuestions } from "./questions.ts";

type Closed = NonNullable<ThreadQuestion["closed"]>;

type Asked = OpenQuestion & { closed?: Closed };

type Input = Pick<OpenQuestion, "id" | "request">;

/** The fields of a conversation's state that this file reads. */
interface Snapshot {
  readonly questions: OpenQuestion[];
  readonly waiting: Input[];
  readonly turn?: { readonly inputs: Input[] };
}

type Store = Pick<Checkpointer, "read"> & {
  readOnwards(thread: string, position: number): AsyncIterable<StoredRecord[]>;
};

let schema: unknown;
const schemaOfApproval = () => (schema ??= { ...toJsonSchema(approvalSchema, "input") });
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
  store: Store,
  thread: string,
  whole: boolean,
): Promise<ThreadQuestions> {
  const stored = whole ? undefined : await store.read(thread);
  const state = stored?.snapshot && (decodeParts(stored.snapshot.parts)[0] as Snapshot);
  const questions = new ConversationQuestions(thread, state);
  // The whole log holds every file of the conversation, so it is read page by page.
  const pages = stored ? [stored.records] : store.readOnwards(thread, 0);
  for await (const records of pages) questions.add(records);
  return questions;
}

/** Builds the note from which the approvals before a deletion are read once their entries are purged. Undefined if none lacks one. */
export async function approvalsBefore(
  store: Store,
  thread: string,
  deletedAt: number,
): Promise<ConversationEntry | undefined> {
  const found = await readConversationQuestions(store, thread, true).catch((error: unknown) => {
    // A log that can never be read must still be purged.
    if (isMeshError(error, "FORGOTTEN") || isMeshError(error, "BAD_MESSAGE")) return undefined;
    throw error;
  });
  const approved = (found?.all ?? [])
    .filter(({ position, closed }) => position < deletedAt && closed?.answer === true)
    .map(({ key, tenant, askedAt, value, closed }) => ({ key, tenant, askedAt, value, closed }));
  if (approved.length === 0) return undefined;
  return { type: "note", mark: "approvals", value: JSON.stringify(approved) };
}

/** The fields of a call's input that are numbers or booleans, such as an amount. Any text may quote the user. */
function figuresIn(input: unknown): object {
  const fields = Object.entries(Object(input) as object);
  return Object.fromEntries(fields.filter(([, one]) => ["number", "boolean"].includes(typeof one)));
}

class ConversationQuestions implements ThreadQuestions {
  holdsDeleted = false;
  readonly #thread: string;
  readonly #found: Map<string, Asked>;
  /** A question inherits the request of its turn, which is that of the first input. */
  readonly #requests: Map<string, Input["request"]>;
  #ofTurn: Input["request"];
  /** The approvals that have outlived a deletion. */
  readonly #kept = new Map<string, ThreadQuestion>();

  constructor(thread: string, state: Snapshot | undefined) {
    this.#thread = thread;
    this.#found = new Map(state?.questions.map((one) => [one.id, one]));
    this.#requests = new Map(state?.waiting.map(({ id, request }) => [id, request]));
    this.#ofTurn = state?.turn?.inputs[0]?.request;
  }

  get all(): ThreadQuestion[] {
    // Skip questions of an assistant that was called as a tool. They are listed under that assistant's own conversation.
    const own = [...this.#found.values()].filter(({ from }) => from === undefined);
    const address = conversationAt(this.#thread);
    const kept = this.#kept.values().filter(({ key }) => !this.#found.has(key));
    return [...kept, ...own.map((one) => questionOf(one, address))];
  }

  add(records: readonly StoredRecord[]): void {
    const [found, requests] = [this.#found, this.#requests];
    for (const { event, at, position } of decodeEvents<ConversationEntry>(records)) {
      if ("request" in event && "id" in event) requests.set(event.id, event.request);
      if (event.type === "turn-start") this.#ofTurn = requests.get(event.inputs[0]!);
      else if (event.type === "question") {
        const inherited = this.#ofTurn && { request: this.#ofTurn };
        found.set(event.id, { ...inherited, ...event, askedAt: at, position });
      } else if (event.type === "answer") {
        const question = found.get(event.id);
        requests.set(event.id, question?.request);
        if (question) question.closed = closedBy(event, at);
      } else if (event.type === "deleted") {
        // For a deleted conversation, keep how each question ended, but none of its texts.
        this.holdsDeleted ||= found.size + requests.size > 0;
        for (const [id, one] of found) {
          const answer = approvalIn(one.closed?.answer) || undefined;
          const closed: Closed = { state: "withdrawn", at, ...one.closed, answer };
          const input = answer && !one.held ? figuresIn(one.call.input) : undefined;
          found.set(id, { ...one, call: { ...one.call, input }, closed });
        }
      } else if (event.type === "note" && event.mark === "approvals") {
        for (const one of JSON.parse(event.value as string) as ThreadQuestion[]) {
          found.delete(one.key);
          this.#kept.set(one.key, { ...one, schema: schemaOfApproval(), position });
        }
      }
    }
  }
}

function questionOf(
  { id: key, call, held, outputSchema, askedAt, position, closed, request: origin }: Asked,
  { id: conversation, user, tenant }: ReturnType<typeof conversationAt>,
): ThreadQuestion {
  const cascade = origin?.chain?.cascade;
  const common = { key, tenant, askedAt, position, cascade, ...(closed && { closed }) };
  const where = { conversation, ...(user && { user }) };
  if (outputSchema) {
    const question = `The tool ${call.name} waits for the user's answer in conversation ${conversation}. Staff can only decline it, with "no".`;
    const value = { question, tool: call.name, input: call.input, answeredBy: "user", ...where };
    return { ...common, value, schema: DECLINE };
  }
  const request: ApprovalRequest = { tool: call.name, input: call.input, approve: "yes or no" };
  const ofCheck = held && { held: "reply" in held ? "reply" : "message" };
  return { ...common, value: { ...request, ...ofCheck, ...where }, schema: schemaOfApproval() };
}

function closedBy(entry: AnswerEntry, at: number): Closed {
  const { approved, reason, by, via, ended, command } = entry;
  // The inbox does not show the value that a user has given.
  if ("output" in entry || "error" in entry) return { state: "answered", at, by, ticket: command };
  const given = reason === undefined ? approved : { approved, reason };
  const answer = ended === "withdrawn" ? undefined : given;
  return { state: ended ?? "answered", at, answer, by, via, ticket: command };
}
