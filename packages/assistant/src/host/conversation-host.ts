import { AsyncLocalStorage } from "node:async_hooks";
import {
  BoundedSet,
  MeshError,
  isHandoffLock,
  type Checkpointer,
  type DelayedCommand,
  type EffectGrace,
  type MessageContext,
  type ThreadCall,
  type ThreadKeeper,
} from "@plexus/core";
import { OpenThreads } from "@plexus/workflow";
import type { Assistant } from "../assistant.ts";
import {
  STOPPABLE,
  type CheckOutput,
  type CheckRequest,
  type CommandInput,
  type Judgement,
  type SpeakRequest,
  type SpeakResult,
  type Taken,
} from "../log/protocol/commands.ts";
import { assertCopyComplete } from "../log/copy.ts";
import type { Frame } from "../log/protocol/frames.ts";
import { contextIn } from "../log/message-context.ts";
import type { RunningTurn } from "../log/running-turn.ts";
import { shownBy, type Shown } from "../log/shown.ts";
import type { AfterTurn, RunTurn } from "../turn/context/context.ts";
import { withAnswerAudit } from "./answer-audit.ts";
import { answerAll } from "./answers.ts";
import type { BroadcastObserver } from "./broadcast.ts";
import { decisions } from "./commands.ts";
import {
  assertNotDeleted,
  markDeleted,
  namesOf,
  refuseDelayed,
  stopDelayed,
} from "./delayed-inputs.ts";
import { deleteConversation, type DeletionParts } from "./deletion.ts";
import { detailCommands } from "./detail-commands.ts";
import { INPUTS, parse, type InputOf } from "../log/protocol/command-inputs.ts";
import { OwnedLog } from "./owned-log.ts";
import { indexing } from "../log/overview.ts";
import { RecentStates } from "./recent-states.ts";
import { Session } from "./session.ts";

/** The operations that a `ConversationHost` offers to commands that read the log or take several steps. */
export interface HostAccess {
  readonly store: Checkpointer;
  /** Runs `decide` on the conversation's log, and resolves when its entries are stored. */
  decide<T>(call: ThreadCall, decide: (log: OwnedLog) => T): Promise<T>;
  /** Keeps the conversation's log open until `work` has ended. */
  hold(call: ThreadCall, work: (log: OwnedLog) => Promise<void>): Promise<void>;
  delete(call: ThreadCall): Promise<unknown>;
  answer(input: unknown, call: ThreadCall): Promise<unknown>;
}

/** The dependencies of a `ConversationHost`. */
export interface HostParts extends DeletionParts {
  readonly assistant: Assistant;
  readonly store: Checkpointer;
  readonly runTurn: RunTurn;
  readonly afterTurn?: AfterTurn;
  /** Called between turns, to end the work that has no host. */
  readonly review?: (log: OwnedLog, thread: string) => void;
  publish(thread: string, frame: Frame): void;
  observe?(thread: string): BroadcastObserver;
  /** Whether this conversation has stopped or deleted the work that a colleague asks about. */
  hasCalledOff?(
    thread: string,
    state: OwnedLog["state"],
    work: InputOf<"inquiry">["inquiry"],
  ): Promise<boolean>;
  /** Forwards an answer to the assistant that was asked as a tool and raised the question. */
  forwardAnswer(
    thread: string,
    to: string,
    answer: CommandInput<"answer">,
    command: string,
    context: MessageContext,
    inJob?: string,
  ): Promise<void>;
  readonly checkOutput: CheckOutput;
  /** Prepares a conversation for a message from a forgettable conversation. Call the result on the log before appending the message. */
  admitPerson?(thread: string, about: string): Promise<(log: OwnedLog) => void>;
  /** Rejects if this assistant may not speak in the conversations of `home`. */
  admitSpeaking?(home: string): Promise<void>;
  /** Runs the assistant's checks on a text of a turn that it has handed off. */
  judge?(check: CheckRequest, turn: RunningTurn, call: ThreadCall): Promise<Judgement>;
  /** Makes the handlers of edits, forks, imports and jobs. */
  moreHandlers?(conversationHost: HostAccess): ThreadKeeper["handlers"];
  /** Handles the lock threads under which this assistant runs turns that other assistants have handed off to it. */
  readonly handoffRunner: {
    speak(request: SpeakRequest, call: ThreadCall): Promise<SpeakResult>;
    resume(thread: string): Promise<void>;
    leave(threads: readonly string[], reason: Error, graceMs?: number): Promise<void>;
  };
}

const STARTS_TURN = new Set([...STOPPABLE, "retry", "answer", "answerAll"]);
const RECENT_DELETIONS = 256;

/** Executes the commands for the conversations that this process owns. Only active and recently active conversations stay in memory. */
export class ConversationHost implements ThreadKeeper {
  readonly handsOver = true;
  readonly indexing = indexing;
  readonly shows: Shown;
  readonly version: string | undefined;
  readonly handlers: ThreadKeeper["handlers"];
  readonly #parts: HostParts;
  readonly #threads = new OpenThreads<Session>();
  readonly #recent = new RecentStates();
  readonly #deletions = new BoundedSet<string>(RECENT_DELETIONS);
  /** Runs a function outside the command's async context, because a session outlives that command and runs turns for other callers. */
  readonly #outsideCommands = AsyncLocalStorage.snapshot();

  constructor(parts: HostParts) {
    this.#parts = parts;
    if (typeof parts.assistant.version === "string") this.version = parts.assistant.version;
    this.shows = shownBy(parts.assistant.show);
    const decideIfWhole: HostAccess["decide"] = (call, decide) =>
      this.#decide(call, (log) => (assertCopyComplete(log.state), decide(log)));
    const { answer, delete: remove, relay, report, stop, ...others } = decisions(parts.assistant);
    const changes = Object.entries(others).map(([name, decide]) => [
      name,
      async (input: unknown, call: ThreadCall) => {
        // Admission control: a saturated process makes new turns wait.
        const isNew = name === "send" && !this.#threads.get(call.thread)?.session;
        const admitted = isNew ? call.admit?.(call.signal) : undefined;
        if (admitted) await admitted;
        const about = name === "send" && (input as CommandInput<"send"> | null)?.caller?.about;
        const encrypt =
          typeof about === "string" && (await parts.admitPerson?.(call.thread, about));
        return decideIfWhole(call, (log) => {
          if (encrypt) encrypt(log);
          const output = decide(log, input, call.id);
          if ((input as CommandInput<"send"> | null)?.announces) call.keepDelayed?.();
          return output;
        });
      },
    ]);
    const erase = async (input: unknown, call: ThreadCall, refuse: typeof refuseDelayed) => {
      const { thread, id } = call;
      let refused: DelayedCommand[] = [];
      const isDeleted = await deleteConversation(parts, input, call, {
        decide: (decide) => this.#decide(call, decide),
        begin: (log) => void (refused = refuse(log, call, input)),
        remove: (log) => {
          const isRemoved = remove(log, input, id);
          markDeleted(log, refused);
          return isRemoved;
        },
        eraseBefore: (at) => this.#within(thread, async ({ log }) => log.thread.eraseBefore?.(at)),
      });
      if (isDeleted && this.#isNewDeletion(id))
        call.audit?.({ action: "conversation.delete", details: { command: id } });
      return isDeleted;
    };
    this.handlers = {
      ...Object.fromEntries(changes),
      ...detailCommands(parts.store, decideIfWhole),
      ...parts.moreHandlers?.({
        store: parts.store,
        decide: (call, decide) => this.#decide(call, decide),
        hold: ({ thread }, work) =>
          this.#within(thread, (session) => session.hold(work(session.log))),
        // Discarding a partial copy must not refuse another upload of the same import.
        delete: (call) => erase(null, call, () => []),
        answer: async (input, call) => this.handlers["answer"]!(input, call),
      }),
      answer: async (input, call) => {
        const given = parse(INPUTS.answer, input);
        const decide = (log: OwnedLog) => answer(log, input, call.id);
        return withAnswerAudit(call, [given], (note) => this.#answer(call, given, decide, note));
      },
      stop: (input, call) =>
        decideIfWhole(call, (log) => {
          const { thread, id } = call;
          const isRepeated = log.state.receipts.has(id);
          const hasStopped = stop(log, input, id);
          if (isRepeated || !stopDelayed(log, thread, parse(INPUTS.stop, input))) return hasStopped;
          if (!log.state.receipts.has(id)) log.add({ type: "stop", id });
          return true;
        }),
      report: async (input, call) => {
        if (!("inquiry" in Object(input)))
          return decideIfWhole(call, (log) => report(log, input, call.id));
        const state = await this.#decide(call, (log) => log.state);
        return parts.hasCalledOff?.(call.thread, state, parse(INPUTS.inquiry, input).inquiry);
      },
      relay: async (input, call) => {
        const [relayed, turn] = await decideIfWhole(
          call,
          (log) => [relay(log, input, call.id), log.state.turn] as const,
        );
        const { check } = parse(INPUTS.check, input);
        if (!check || !turn || !relayed.current) return relayed;
        return { ...relayed, judgement: await parts.judge?.(check, turn, call) };
      },
      answerAll: (input, call) =>
        answerAll(input, call, parts.checkOutput, (decide) => decideIfWhole(call, decide)),
      checkOutput: async (input) => parts.checkOutput(parse(INPUTS.checkOutput, input)),
      delete: (input, call) => erase(input, call, refuseDelayed),
      greet: async (input) => {
        const home = parse(INPUTS.greet, input)?.home;
        if (home && home !== parts.assistant.name) await parts.admitSpeaking?.(home);
        return { guards: parts.assistant.checks?.before !== undefined };
      },
      speak: async (input, call) => parts.handoffRunner.speak(parse(INPUTS.speak, input), call),
      upgraded: async (wrapped, call) => {
        const { command, input } = parse(INPUTS.upgraded, wrapped);
        if (!Object.hasOwn(this.handlers, command))
          throw new MeshError(
            "NO_CAPABILITY",
            `Assistant ${parts.assistant.name} has no command ${command}.`,
          );
        return this.handlers[command]!(input, call);
      },
      draft: async (input, { thread }) => {
        const broadcast = this.#threads.get(thread)?.session?.log.broadcast;
        broadcast?.progress.repeat();
        const draft = broadcast?.draft ?? null;
        return draft && !(input as CommandInput<"draft">)?.parts
          ? { ...draft, fragments: undefined }
          : draft;
      },
    };
  }

  /** Deduplicates the audit entries of deletions, because a command that is retried while it runs finishes twice. */
  #isNewDeletion(command: string): boolean {
    if (this.#deletions.has(command)) return false;
    this.#deletions.add(command);
    return true;
  }

  /** A question from a colleague does not wait behind the turns of people, because those may be waiting for its answer. */
  memoryQueue(command: string, input: unknown): string | undefined {
    const [name, given] = unwrap(command, input);
    if (!STARTS_TURN.has(name)) return undefined;
    const { chain, jobDepth = 0 } = (given as CommandInput<"send"> | null)?.caller ?? {};
    return `${chain?.length ?? 0} ${jobDepth}`;
  }

  namesOf(command: string, id: string | undefined, input: unknown): string[] | undefined {
    const [name, given] = unwrap(command, input);
    return namesOf(name, id, given);
  }

  async resume(thread: string): Promise<void> {
    if (isHandoffLock(thread)) return this.#parts.handoffRunner.resume(thread);
    const reason = await this.#within(thread, (session) => session.ended);
    if (reason) throw reason;
  }

  async leave(
    threads: readonly string[],
    reason: Error,
    graceMs?: number,
    effects?: EffectGrace,
  ): Promise<void> {
    // All work of a turn is in effects, so their grace period applies.
    const ms = effects?.endMs ?? graceMs;
    const locks = threads.filter(isHandoffLock);
    await Promise.all([
      this.#threads.leave(threads, reason, ms),
      locks.length > 0 && this.#parts.handoffRunner.leave(locks, reason, ms),
    ]);
  }

  async #answer(
    call: ThreadCall,
    given: CommandInput<"answer">,
    decide: (log: OwnedLog) => Taken,
    note: (state: OwnedLog["state"]) => void,
  ): Promise<Taken> {
    let passed = given;
    let context: MessageContext = {};
    let inJob: string | undefined;
    const output = await this.#decide(call, (log) => {
      assertCopyComplete(log.state);
      note(log.state);
      const { questions, speaker: current } = log.state;
      const question = questions.find(({ id }) => id === given.question);
      const { through, speaker } = question ?? {};
      context = contextIn(question);
      inJob = question?.inJob;
      // After a hand-off, the receiving assistant's checks run in another process, so the user's refusal reason cannot be checked here.
      if (given.asUser && speaker && current?.guards !== false)
        passed = { ...given, reason: undefined };
      return through ?? decide(log);
    });
    if (typeof output !== "string") return output;
    // The assistant that has asked the question decides whether this answer counts.
    await this.#parts.forwardAnswer(call.thread, output, passed, call.id, context, inJob);
    return this.#decide(call, decide);
  }

  /** Runs `decide` on the conversation's log, and resolves when the entries that it appended are stored. */
  #decide<T>(call: ThreadCall, decide: (log: OwnedLog) => T) {
    return this.#within(call.thread, async ({ log }) => {
      try {
        assertNotDeleted(log, call);
        return decide(log);
      } finally {
        // Even a refusal is returned only after the entries on which it is based are stored.
        await Promise.resolve(); // the entry shares its write with the start of its turn
        await log.stored();
      }
    });
  }

  /** Runs `work` in the conversation's session, opening one if needed. The session then acts on the entries that `work` appended. */
  async #within<T>(thread: string, work: (session: Session) => Promise<T>): Promise<T> {
    for (;;) {
      const open = this.#threads.get(thread) ?? this.#outsideCommands(() => this.#open(thread));
      if (open.session === undefined) await open.opened;
      const { session } = open;
      if (session?.isOpen) {
        const done = work(session);
        this.#outsideCommands(() => session.proceed());
        return done;
      }
      await open.ended; // rejects if the thread could not be acquired
    }
  }

  #open(thread: string) {
    const { assistant, store, runTurn, afterTurn, failures } = this.#parts;
    // Publish outside the turn's context, so that a frame gets no span and counts towards no budget.
    const publish = (frame: Frame): void =>
      this.#outsideCommands(() => this.#parts.publish(thread, frame));
    return this.#threads.open(thread, async (register) => {
      const observer = this.#parts.observe?.(thread);
      const log = await OwnedLog.open(store, thread, publish, this.#recent, this.shows, observer);
      const session = new Session(log, {
        home: assistant.name,
        thread,
        runTurn,
        review: this.#parts.review,
        failures,
        afterTurn: (turn, end) => afterTurn?.(log, thread, turn, end, this.handlers),
      });
      register(session);
      const interrupted = await session.ended;
      const recent = interrupted ? undefined : log.atRest;
      if (recent) this.#recent.keep(thread, recent);
    });
  }
}

/** Returns the command that `upgraded` carries, or else the command itself. */
function unwrap(command: string, input: unknown): [name: string, input: unknown] {
  const wrapped =
    command === "upgraded" ? (input as { command?: string; input?: unknown } | null) : null;
  return [wrapped?.command ?? command, wrapped?.input ?? input];
}
