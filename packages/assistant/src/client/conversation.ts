import { randomUUID } from "node:crypto";
import {
  MeshError,
  approvalSchema,
  approvalIn,
  conversationThread,
  currentWork,
  quote,
  typeWithUnknownFields,
  type ApprovalAnswer,
  type Attachment,
  type ConversationAddress,
  type ConversationOwner,
  type Job,
  type MessageEntry,
  type Rating,
  type WhileBusy,
} from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import type { GivenAnswer } from "../log/protocol/commands.ts";
import {
  DETAIL_INPUTS,
  checkDetail,
  metadataInput,
  type ConversationMetadata,
} from "../log/protocol/detail-inputs.ts";
import { contextIn } from "../log/message-context.ts";
import {
  assertOptions,
  exportFrom,
  importInto,
  type ExportOptions,
  type ForkOptions,
} from "./copies.ts";
import { readBusy } from "./busy.ts";
import { Cursor } from "./cursor.ts";
import { readDetails, type ConversationDetails } from "./details.ts";
import type { ConversationEvent } from "./events.ts";
import {
  readBackwards,
  readPage,
  readRest,
  type HistoryOptions,
  type HistoryPage,
} from "./history.ts";
import { readJobs } from "./jobs.ts";
import { givenOutput, isOutputAnswer, type OutputAnswer } from "./output-answer.ts";
import type { Reader } from "./reader.ts";
import { inputId, sendInput, sendingTo } from "./sending.ts";
import { Source, type ReaderView } from "./source.ts";
import { TurnStream, readEvents } from "./turn-stream.ts";
import { sendMessage } from "./upload.ts";

/** Options of a request that starts a turn. */
export interface TurnOptions<Context = unknown> {
  /** A trusted value of the assistant's `context` schema. The value is stored with the message, so put no access tokens into it. */
  readonly context?: Context | undefined;
  /** The user's choices, as a value of the assistant's `pageContext` schema. An assistant without that schema ignores it. */
  readonly pageContext?: unknown;
  /** Idempotency key. A request that repeats an id starts no new turn, and gets the events of the first request. Default: a new id. */
  readonly id?: string | undefined;
  /** @internal The log position of a page's comparison. After a later message, `send` or `replaces` causes `CONFLICT`. */
  readonly comparedAt?: number | undefined;
  /** Aborts waiting and reading. The turn keeps running. */
  readonly signal?: AbortSignal | undefined;
}

/** How a message is sent. */
export interface SendOptions<Context = unknown> extends TurnOptions<Context> {
  readonly attachments?: readonly Attachment[] | undefined;
  /** How the assistant handles this message if a turn is running. Default: the assistant's `whileBusy`. */
  readonly whileBusy?: WhileBusy | undefined;
  /**
   * True if no person waits for the answer. The turn then waits out an outage, and its final failure is a dead letter. Default: true in a
   * task or a durable subscriber that does not begin to read the answer at once.
   */
  readonly unattended?: boolean | undefined;
  /** @internal The sender reads only the answer to this message, so a background call returns its result in place of a receipt. */
  readonly awaitsJobs?: boolean | undefined;
  /** @internal The fields of a page's message that no model reads. */
  readonly ui?: Pick<MessageEntry, "parts" | "metadata"> | undefined;
  /** The id of an earlier user message to replace. That message and everything after it are abandoned. */
  readonly replaces?: string | undefined;
}

/** How an answer is regenerated. */
export interface RegenerateOptions<Context = unknown> extends TurnOptions<Context> {
  /** The id of a turn, or of the message that the turn answered. Everything after that turn is abandoned. Default: the last answer. */
  readonly replaces?: string | undefined;
}

/** Options for answering a question. */
export interface AnswerOptions {
  /** The name of the person who answers, which is stored with the answer. */
  readonly by?: string | undefined;
  /** True if the answer comes from the conversation's user, who gets `UNAUTHORIZED` unless the tool is in `userApproves`. */
  readonly asUser?: boolean | undefined;
  /** @internal Idempotency key. Answers with the same id count once, even if they name different questions. */
  readonly id?: string | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** Options for setting a title, metadata or feedback. */
export interface DetailOptions {
  /** Aborts the wait. The change may still be stored. */
  readonly signal?: AbortSignal | undefined;
}

/** Options of `follow`: where the event stream begins and ends. */
export interface FollowOptions {
  /** The position of the last event that you have. Default: the beginning. */
  readonly after?: string | undefined;
  /** Ends the stream once no turn runs and no message waits. Default: the stream continues until you leave the loop. */
  readonly untilIdle?: boolean | undefined;
  /** @internal Called whenever the stream begins to wait for live events. */
  readonly onCaughtUp?: () => void;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Returns the client of one conversation with an assistant, which any process of the mesh can use. The conversation begins with its
 * first message. Throws `INVALID_INPUT` for an id that is empty or longer than 200 characters.
 *
 * @example
 * ```ts
 * import { connect } from "plexus";
 * import { conversation } from "plexus/assistant";
 *
 * await using mesh = await connect();
 * const chat = conversation(mesh, "support", "order-4711", { user: "customer-17" });
 * for await (const event of chat.send("Where is my parcel?")) {
 *   if (event.type === "text") process.stdout.write(event.text);
 * }
 * ```
 */
export function conversation<Output = unknown, Context = unknown>(
  mesh: Mesh,
  assistant: Assistant<Output, Context> | string,
  id: string,
  owner: ConversationOwner = {},
): Conversation<Output, Context> {
  return new Conversation(mesh, assistant, { id, ...ownerOf(owner) });
}

/** The name of an assistant that is given as a value or by its name. */
export function nameOf(assistant: Assistant | string): string {
  return typeof assistant === "string" ? assistant : assistant.name;
}

/** Validates an owner, and defaults its tenant to the running handler's. A misspelled key would mix the conversations of many users. */
export function ownerOf(owner: ConversationOwner): ConversationOwner {
  const unknown = Object.keys(owner).find((key) => key !== "user" && key !== "tenant");
  if (unknown !== undefined) {
    const text = `The owner of a conversation is { user, tenant }. It has no ${quote(unknown)}.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  const { user, tenant = currentWork().tenant } = owner;
  return { user, tenant };
}

/** One conversation with an assistant, made by {@link conversation}. It holds nothing that needs closing. */
export class Conversation<Output = unknown, Context = unknown> {
  readonly assistant: string;
  readonly address: ConversationAddress;
  readonly #source: Source;
  readonly #given: Assistant | string;

  /** @internal Use {@link conversation}. */
  constructor(
    mesh: Mesh,
    assistant: Assistant | string,
    address: ConversationAddress,
    view?: ReaderView,
  ) {
    this.assistant = nameOf(assistant);
    this.#given = assistant;
    this.address = address;
    this.#source = new Source(mesh, this.assistant, conversationThread(address), view);
  }

  /** @internal */
  get source(): Source {
    return this.#source;
  }

  /**
   * Returns the same conversation with `part` events in its streams: reasoning, sources, files and tool input, as the model writes them.
   * These events are a preview. A `reply` with `parts` has the complete content, including text that has not been streamed yet.
   */
  withParts(): Conversation<Output, Context> {
    const { mesh, view } = this.#source;
    return new Conversation(mesh, this.#given, this.address, { ...view, parts: true });
  }

  /** Sends a message of the user. Await the stream's `result` for the answer, or iterate over it for the pieces. */
  send(text: string, options: SendOptions<Context> = {}): TurnStream<Output> {
    const { signal, attachments, whileBusy, awaitsJobs, replaces } = options;
    const own = inputId(this.#source, options.id, [text, attachments, replaces, options.context]);
    const { comparedAt } = options;
    const place = replaces === undefined ? { follows: comparedAt } : { replaces, comparedAt };
    const context = this.#contextOf(options);
    const message = { text, attachments, whileBusy, awaitsJobs, ...place, ...context };
    const submit = (id: string, ticket: number, isRead: boolean) => {
      const { unattended = currentWork().request?.durable === true && !isRead } = options;
      const commandOptions = { id, signal, ticket };
      return sendMessage(
        this.#source,
        { ...message, ...options.ui, ...(unattended && { unattended }) },
        commandOptions,
      );
    };
    return sendInput(this.#source, own, { replaces, signal }, submit);
  }

  #contextOf(options: TurnOptions) {
    const schema = typeof this.#given === "string" ? undefined : this.#given.context;
    const contextType = schema && typeWithUnknownFields(schema, options.context);
    return { ...contextIn(options), ...(contextType && { contextType }) };
  }

  /**
   * Regenerates the last answer, or retries a failed turn. Results of tools that already ran are kept. `context` defaults to the last
   * turn's.
   */
  regenerate(options: RegenerateOptions<Context> = {}): TurnStream<Output> {
    const { signal, replaces, comparedAt } = options;
    const own = inputId(this.#source, options.id, [replaces, options.context]);
    const context = this.#contextOf(options);
    const input = { comparedAt, ...context };
    const submit = (id: string, ticket: number) =>
      replaces === undefined
        ? this.#source.sendCommand("regenerate", context, { id, signal, ticket })
        : this.#source.sendCommand("redo", { replaces, ...input }, { id, signal, ticket });
    return sendInput(this.#source, own, { replaces, signal }, submit);
  }

  /**
   * Approves or refuses the call of a `question` event. A question with an `outputSchema` takes `{ output }` or `{ error }` in place of an
   * approval, and stays open if the value is refused with `INVALID_INPUT`. Returns the stream of the turn that reports the outcome.
   */
  answer(
    question: string,
    answer: ApprovalAnswer | OutputAnswer,
    options: AnswerOptions = {},
  ): TurnStream<Output> {
    if (isOutputAnswer(answer)) return this.answerAll([givenOutput(question, answer)], options);
    const parsed = approvalSchema.safeParse(answer);
    if (!parsed.success) {
      const text = `${quote(answer)} is not a valid answer. Answer true, false, or { approved, reason }. A tool that the user answers takes { output } or { error }.`;
      throw new MeshError("INVALID_INPUT", text);
    }
    const { by, asUser, id, signal } = options;
    const reason = typeof answer === "object" ? answer.reason : undefined;
    const message = { question, approved: approvalIn(answer)!, reason, by, asUser };
    const submit = () => this.#source.sendCommand("answer", message, { id, signal });
    return new TurnStream(this.#source, question, submit, signal);
  }

  /** @internal Sends answers that share one turn, at least one of them a tool output. Returns the stream of the first answer's turn. */
  answerAll(
    answers: readonly GivenAnswer[],
    { by, asUser, quiet, id, signal }: AnswerOptions & { readonly quiet?: boolean } = {},
  ): TurnStream<Output> {
    const commandOptions = { id, signal };
    const submit = () =>
      this.#source.sendCommand("answerAll", { answers, by, asUser, quiet }, commandOptions);
    return new TurnStream(this.#source, answers[0]!.question, submit, signal);
  }

  /** Streams the stored events after a position, then live events. Stored events need no host, and the stream survives any host's crash. */
  follow({ after, untilIdle, onCaughtUp, signal }: FollowOptions = {}): AsyncIterable<
    ConversationEvent<Output>
  > {
    const start = new Cursor(after).position;
    async function* events(opening: Promise<Reader>): AsyncGenerator<ConversationEvent, void> {
      yield* (await opening).events(new Cursor(start), { catchUp: true, untilIdle, onCaughtUp });
    }
    const read = () => readEvents(this.#source, signal, false, events);
    return { [Symbol.asyncIterator]: read } as AsyncIterable<ConversationEvent<Output>>;
  }

  /** Reads a page of whole turns, newest page first, without the events that edits have abandoned. Needs no host. */
  history(options: HistoryOptions = {}): Promise<HistoryPage<Output>> {
    return this.#shown(readPage(this.#source, options)) as Promise<HistoryPage<Output>>;
  }

  /** Copies the conversation, or its part before a message, into a new one of the same owner. The copy shares its budget. */
  async fork(options: ForkOptions = {}): Promise<Conversation<Output, Context>> {
    assertOptions("fork", options, ["before", "id"]);
    const { before, id = randomUUID() } = options;
    const { mesh, view } = this.#source;
    const copy = new Conversation<Output, Context>(
      mesh,
      this.assistant,
      { ...this.address, id },
      view,
    );
    await copy.#source.sendCommand("fork", { source: this.address.id, before });
    return copy;
  }

  /**
   * Fills an empty conversation with `UIMessage`s, `ModelMessage`s or OpenAI's chat messages, idempotently. No tool, check or model runs.
   * `context` is for a function in `tools`. Rejects with `INVALID_INPUT`, naming the part, and with `CONFLICT` if the conversation exists.
   */
  import(messages: readonly unknown[], options?: { readonly context?: unknown }): Promise<void> {
    return importInto(this.#source, messages, options ?? {});
  }

  /** The current branch as `UIMessage`s or as OpenAI's chat messages, with whole results and errors. It needs no host. */
  export<Message = Record<string, unknown>>(options: ExportOptions = {}): Promise<Message[]> {
    return exportFrom(this.#source, options) as Promise<Message[]>;
  }

  /** @internal Reads all stored events after a position. Needs no host. */
  storedAfter(position: string): Promise<HistoryPage> {
    return this.#shown(readRest(this.#source, position));
  }

  /** @internal Whether a turn runs or an input waits for one. It needs no host. */
  async isBusy(): Promise<boolean> {
    const { store, thread } = this.#source;
    return this.#source.viewed(
      store.summary(thread).then((last) => last !== undefined && readBusy(this.#source, last)),
    );
  }

  /** @internal The stored events of the current branch, the newest first. It needs no host. */
  backwards(): AsyncIterable<ConversationEvent> {
    return readBackwards(this.#source);
  }

  /** @internal Withdraws a waiting message, or stops the turn that the message has started. */
  async withdrawMessage(id: string): Promise<void> {
    await this.#source.sendCommand("stop", { asked: id });
  }

  /**
   * @internal Withdraws the user's request for approval, so that the call never runs. Rejects with `CONFLICT` if it is already answered.
   */
  async withdrawQuestion(question: string): Promise<void> {
    const [reason, by] = ["The user has withdrawn the request.", this.address.user];
    await this.#source.sendCommand("answer", {
      question,
      approved: false,
      reason,
      by,
      ended: "withdrawn",
      withdrawer: "user",
    });
  }

  /** Lists the conversation's background jobs and reminders, each followed by the jobs that it has started. Needs no host. */
  jobs(): Promise<Job[]> {
    return readJobs(this.#source);
  }

  /** Cancels a background job and its child jobs. False if the job has already ended. Rejects with `INVALID_INPUT` for an unknown id. */
  cancelJob(job: string, { signal }: DetailOptions = {}): Promise<boolean> {
    return this.#source.sendCommand("cancelJob", { job }, { signal });
  }

  /** Ends the running turn and all jobs but reminders, or only the turn of that id and its jobs. What they have done stays. False if there is none. */
  stop(turn?: string): Promise<boolean> {
    return this.#source.sendCommand("stop", { turn, sending: sendingTo(this.#source) });
  }

  /** Sets a title of 1 to 200 characters, which no model overwrites. Rejects with `INVALID_INPUT` if the conversation has no message. */
  async rename(title: string, { signal }: DetailOptions = {}): Promise<void> {
    const input = checkDetail(DETAIL_INPUTS.rename, { title });
    await this.#source.sendCommand("rename", input, { signal });
  }

  /** Replaces your own data about the conversation: a JSON object of at most 4 KiB. Lists return it, and no customer or model gets it. */
  async setMetadata(metadata: ConversationMetadata, { signal }: DetailOptions = {}): Promise<void> {
    const input = metadataInput(metadata);
    await this.#source.sendCommand("setMetadata", input, { signal });
  }

  /**
   * Rates the answer of a turn, replacing earlier feedback. `rating: null` removes the feedback. Rejects with `INVALID_INPUT` for an
   * unknown turn.
   */
  async feedback(
    feedback: {
      readonly turn: string;
      readonly rating: Rating | null;
      readonly comment?: string | undefined;
    },
    { signal }: DetailOptions = {},
  ): Promise<void> {
    const input = checkDetail(DETAIL_INPUTS.feedback, feedback);
    await this.#source.sendCommand("feedback", input, { signal });
  }

  /** Reads the current title, metadata and feedback. It needs no host. */
  details(): Promise<ConversationDetails> {
    return this.#source.viewed(readDetails(this.#source));
  }

  /** Deletes the conversation, stops its turn and withdraws its questions. The id can be reused. Resolves to false if it did not exist. */
  delete(): Promise<boolean> {
    return this.#source.sendCommand("delete", { sending: sendingTo(this.#source) });
  }

  async #shown(reading: Promise<HistoryPage>): Promise<HistoryPage> {
    const source = this.#source;
    const page = await source.viewed(reading);
    return { ...page, events: page.events.flatMap((event) => source.view.event(event) ?? []) };
  }
}
