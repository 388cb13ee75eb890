import type { Conversation, ConversationEvent, TurnResult, TurnStream } from "@plexus/assistant";
import {
  MeshError,
  didYouMean,
  fromWireError,
  onAbort,
  parseAnswer,
  toMs,
  withFacts,
  type WireError,
} from "@plexus/core";
import type { MeshOptions } from "../arguments/mesh-options.ts";
import { Interrupted, UsageError } from "../terminal/exit-codes.ts";
import { SAME_PRESS_MS } from "../terminal/interrupt.ts";
import { oneLine, paint } from "../terminal/output.ts";
import type { Screen } from "./screen.ts";
import { shortName, type View } from "./view.ts";

/** The help text for the slash commands. */
export const COMMANDS = `  /approve [id]          approve the call that waits
  /refuse [id] [reason]  refuse it
  /answer [id] <value>   give a tool that you answer its value: JSON, or else text
  /jobs                  show the tree of background jobs and reminders
  /cancel <job>          cancel a job or a reminder, with the jobs below it
  /stop                  end the running turn and all jobs
  /regenerate            have the last answer written again
  /help, /exit           show this list; leave
  //text                 a message that begins with a slash`;

const NAMES = [
  "/approve",
  "/refuse",
  "/answer",
  "/jobs",
  "/cancel",
  "/stop",
  "/regenerate",
  "/help",
  "/exit",
];
/** The number of past turns that are searched for open questions when a conversation is continued. */
const RECALLED_TURNS = 200;

interface DialogueOptions extends Pick<MeshOptions, "json" | "timeout"> {
  /** The name under which questions are answered, unless the conversation has a user. */
  readonly by: string;
}

/** Sends the lines from a terminal or a pipe to a conversation, and waits for the answers. */
export class Dialogue implements Disposable {
  readonly #chat: Conversation;
  readonly #screen: Screen;
  readonly #view: View;
  readonly #options: DialogueOptions;
  readonly #leaving = new AbortController();
  /** Rejects with the reason when the command ends early. */
  readonly #left: Promise<never>;
  /** Callbacks that wait for the end of a turn, by the id of its input. They get undefined if the conversation is deleted. */
  readonly #awaited = new Map<string, (end?: TurnResult) => void>();
  /** A promise for each awaited input, which resolves when the input is stored. */
  readonly #accepted = new Set<Promise<unknown>>();
  /** The id of the running turn. */
  #running: string | undefined;
  /** The position of the last event that was shown. */
  #position: string | undefined;
  /** True if Ctrl-C was pressed before the awaited turn started, so that the turn is stopped as soon as it starts. */
  #stopsNext = false;
  /** True once all input has been answered, while the command waits for background jobs to end. */
  #isFinishing = false;
  /** True once Ctrl-C has stopped a turn, so that the next Ctrl-C exits. */
  #pressed = false;
  #signalledMs = -Infinity;

  constructor(chat: Conversation, screen: Screen, view: View, options: DialogueOptions) {
    this.#chat = chat;
    this.#screen = screen;
    this.#view = view;
    this.#options = options;
    const { signal } = this.#leaving;
    this.#left = new Promise((_, reject) => void onAbort(signal, () => reject(signal.reason)));
    this.#left.catch(() => undefined); // avoids an unhandled rejection if nothing awaits it
    process.on("SIGINT", this.#onSignal).on("SIGTERM", this.#leave);
  }

  /** Shows the turn that answers one message, and then waits for its jobs. Rejects unless the turn is completed. */
  async answerOnce(message: string): Promise<void> {
    const turn = this.#send(message);
    const ended = this.#end(turn);
    this.#watch(turn);
    const end = await ended;
    if (this.#pressed) throw new Interrupted("interrupted");
    if (end?.error) throw failureOf(end.error);
    if (end?.status === "completed") return this.#finishJobs();
    throw new MeshError("CANCELED", `The turn was ${end?.status ?? "deleted"}.`);
  }

  /** Takes the lines of standard input, and shows all that happens in the conversation meanwhile. */
  async converse(): Promise<void> {
    const past = this.#chat.history({ turns: RECALLED_TURNS });
    const { events, position } = await Promise.race([past, this.#left]);
    this.#view.recall(events);
    const last = events.findLast(({ type }) => type === "turn-start" || type === "turn-end");
    this.#running = last?.type === "turn-start" ? last.turn : undefined;
    this.#showState();
    const read = new AbortController();
    const signal = AbortSignal.any([this.#leaving.signal, read.signal]);
    this.#watch(this.#chat.follow({ after: position, signal }), read.signal);
    const hasExited = await Promise.race([this.#read(), this.#left]);
    read.abort();
    if (!hasExited && !this.#screen.isInteractive) return this.#finishJobs();
    const open = this.#view.jobs.summary();
    if (open && !this.#options.json) this.#screen.note(`${open}\nThe open ones go on.`);
  }

  /** Shows the conversation until the jobs that this command has started have ended or need a person, and their results are answered. */
  async #finishJobs(): Promise<void> {
    const { jobs, questions } = this.#view;
    if (!jobs.hasAwaited) return;
    const { timeout, json } = this.#options;
    const isAtWork = () => jobs.isAtWork(questions.size > 0);
    if (isAtWork() && !json)
      this.#screen.note(paint("dim", "Waiting for the jobs. Ctrl-C leaves, and they go on."));
    const late = (ms: number): void =>
      this.#leaving.abort(
        new MeshError("TIMEOUT", `The jobs have not ended within ${ms} ms. They go on.`),
      );
    using _ = timeout === undefined ? undefined : setTimeout(late, toMs(timeout), toMs(timeout));
    this.#isFinishing = true;
    // The turn that a result starts may start further jobs.
    for (let untilIdle = !isAtWork(); ; untilIdle = !untilIdle) {
      const options = { after: this.#position, untilIdle, signal: this.#leaving.signal };
      for await (const event of this.#chat.follow(options)) {
        this.#onEvent(event);
        if (event.type === "turn-end" && event.error) throw failureOf(event.error);
        if (isAtWork() === untilIdle) break;
      }
      if (untilIdle && !isAtWork()) return;
    }
  }

  [Symbol.dispose](): void {
    process.off("SIGINT", this.#onSignal).off("SIGTERM", this.#leave);
    this.#leave();
  }

  /** A pipe's line waits for the answer to the one before, and its first failure ends it. A person may type at any time. True after `/exit`. */
  async #read(): Promise<boolean> {
    const screen = this.#screen;
    const lines = screen.lines(!this.#options.json, () => this.#press());
    let hasExited = false;
    this.#view.showStatus();
    for await (const line of lines) {
      hasExited = line.trim() === "/exit";
      if (hasExited) break;
      if (screen.isInteractive) {
        this.#pressed = this.#stopsNext = false;
        void this.#take(line).catch((error: unknown) => this.#showError(error));
        this.#showState();
      } else {
        const end = await this.#take(line);
        if (end?.error) throw failureOf(end.error);
      }
    }
    // Closing the connection could lose a message that is on its way.
    await Promise.allSettled(this.#accepted);
    return hasExited;
  }

  async #take(line: string): Promise<TurnResult | undefined> {
    if (line.trim() === "") return undefined;
    const [, command, rest = ""] = /^(\/[a-z]+)(?:\s+(\S.*))?$/.exec(line.trim()) ?? [];
    switch (command) {
      case undefined:
        return this.#end(this.#send(line.replace(/^\/\//, "/")));
      case "/approve":
      case "/refuse":
        return this.#end(this.#answer(command === "/approve", rest));
      case "/answer":
        return this.#end(this.#fill(rest));
      case "/regenerate":
        return this.#end(this.#chat.regenerate({ signal: this.#leaving.signal }));
      case "/jobs":
        this.#view.showJobs(await this.#chat.jobs());
        return undefined;
      case "/cancel":
        if (rest === "") throw new UsageError("Name the job to cancel. /jobs lists them.");
        if (!(await this.#chat.cancelJob(rest, { signal: this.#leaving.signal })))
          this.#screen.note(`${oneLine(rest)} has ended already.`);
        return undefined;
      case "/stop":
        if (!(await this.#chat.stop())) this.#screen.note("No turn is running.");
        return undefined;
      case "/help":
        this.#screen.note(COMMANDS);
        return undefined;
      default:
        throw new UsageError(
          `There is no command ${command}.${didYouMean(command, NAMES)} /help lists them.`,
        );
    }
  }

  #send(text: string): TurnStream {
    const turn = this.#chat.send(text, { signal: this.#leaving.signal });
    this.#view.sent.add(turn.id);
    return turn;
  }

  #answer(approved: boolean, words: string): TurnStream {
    const open = [...this.#view.questions.values()];
    const [first = ""] = words.split(/\s/);
    const named = open.find((one) => first === one.id || first === shortName(one));
    // Detect a first word that is meant as a question id, so that a mistyped id does not answer the only open question by default.
    const isId = approved ? first !== "" : /^[\da-f-]{8,}$/.test(first);
    const question = named ?? (open.length === 1 && !isId ? open[0] : undefined);
    if (open.length === 0) throw new UsageError("No call waits for approval.");
    if (question === undefined) {
      const all = open.map((one) => `${shortName(one)} (${one.call.name})`);
      throw new UsageError(`Name one of the calls that wait: ${all.join(", ")}.`);
    }
    const reason = words.slice(named ? first.length : 0).trim();
    const { user } = this.#chat.address;
    this.#view.jobs.awaitWaiting();
    return this.#chat.answer(
      question.id,
      { approved, ...(reason && { reason }) },
      { by: user ?? this.#options.by, asUser: user !== undefined, signal: this.#leaving.signal },
    );
  }

  #fill(words: string): TurnStream {
    const open = [...this.#view.questions.values()].filter(({ outputSchema }) => outputSchema);
    const [first = ""] = words.split(/\s/);
    const named = open.find((one) => first === one.id || first === shortName(one));
    // Default to the only open question unless the first word looks like an id, so that a mistyped id never becomes part of the value.
    const question =
      named ?? (open.length === 1 && !/^[\da-f-]{8,}\s/.test(words) ? open[0] : undefined);
    if (open.length === 0) throw new UsageError("No call waits for a value.");
    const text = words.slice(named ? first.length : 0).trim();
    if (question === undefined || text === "") {
      const all = open.map((one) => `${shortName(one)} (${one.call.name})`);
      throw new UsageError(`Name one of the calls that wait, and give a value: ${all.join(", ")}.`);
    }
    const parsed = parseAnswer(text);
    const isText = question.outputSchema!["type"] === "string" && typeof parsed !== "string";
    const by = this.#chat.address.user ?? this.#options.by;
    return this.#chat.answer(
      question.id,
      { output: isText ? text : parsed },
      { by, signal: this.#leaving.signal },
    );
  }

  /** Resolves when the end of the turn has been shown. */
  async #end({ id, accepted }: TurnStream): Promise<TurnResult | undefined> {
    const { promise, resolve, reject } = Promise.withResolvers<TurnResult | undefined>();
    const { timeout } = this.#options;
    const late = (ms: number): void =>
      reject(new MeshError("TIMEOUT", `The turn has not ended within ${ms} ms. It goes on.`));
    const timer =
      timeout === undefined ? undefined : setTimeout(late, toMs(timeout), toMs(timeout));
    this.#awaited.set(id, resolve);
    this.#accepted.add(accepted);
    accepted.catch(reject);
    try {
      return await Promise.race([promise, this.#left]);
    } finally {
      clearTimeout(timer);
      this.#accepted.delete(accepted);
      this.#awaited.delete(id);
      this.#showState();
    }
  }

  #watch(events: AsyncIterable<ConversationEvent>, ended?: AbortSignal): void {
    const watch = async (): Promise<void> => {
      for await (const event of events) if (!ended?.aborted) this.#onEvent(event);
    };
    watch().catch((error: unknown) => ended?.aborted || this.#leaving.abort(error));
  }

  #onEvent(event: ConversationEvent): void {
    this.#view.show(event);
    this.#position = event.position;
    if (event.type === "turn-start") {
      this.#running = event.turn;
      if (this.#stopsNext) this.#stopTurn();
    } else if (event.type === "deleted") {
      this.#running = undefined;
      for (const resolve of this.#awaited.values()) resolve();
    } else if (event.type === "turn-end") {
      this.#running = undefined;
      const isAwaited = this.#isFinishing || event.inputs.some((id) => this.#awaited.has(id));
      const isThrown = isAwaited && !this.#screen.isInteractive;
      if (event.error && !isThrown && !this.#options.json) this.#showError(event.error);
      for (const id of event.inputs) this.#awaited.get(id)?.(event);
    }
    this.#showState();
  }

  get #isBusy(): boolean {
    return this.#running !== undefined || this.#awaited.size > 0;
  }

  #showState(): void {
    this.#screen.setBusy(this.#isBusy);
  }

  #showError(error: unknown): void {
    if (this.#leaving.signal.aborted) return;
    this.#screen.note(paint("red", oneLine((error as Error).message)));
  }

  #press(): void {
    if (this.#pressed || this.#isFinishing || !this.#isBusy) return this.#leave();
    this.#pressed = true;
    this.#stopTurn();
  }

  /** Names the turn, because a stop without one would also cancel the jobs of all earlier turns. */
  #stopTurn(): void {
    this.#stopsNext = this.#running === undefined;
    if (this.#stopsNext) return;
    this.#chat.stop(this.#running).catch((error: unknown) => this.#showError(error));
  }

  readonly #onSignal = (): void => {
    const now = performance.now();
    if (now - this.#signalledMs > SAME_PRESS_MS) this.#press();
    this.#signalledMs = now;
  };

  readonly #leave = (): void => this.#leaving.abort(new Interrupted("interrupted"));
}

/** Gives a turn's error its own remedy, because the usual remedies concern this command's login and timeout, not the assistant's. */
function failureOf(error: WireError): Error {
  return withFacts(fromWireError(error), { remedy: "The assistant's turn has failed with that." });
}
