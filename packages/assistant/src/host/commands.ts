import { chainPlace } from "@plexus/mesh";
import {
  ASSISTANT_PREFIX,
  MeshError,
  callLimitsOf,
  checkAttachments,
  currentWork,
  modelBudgetsOf,
  quote,
  sampledTrace,
  textProblem,
  type MessageEntry,
} from "@plexus/core";
import type { Assistant } from "../assistant.ts";
import { assertBytesFit, sizeOfMessage, type MessageSize } from "../files/limits.ts";
import type {
  CommandInput,
  CommandOutput,
  ConversationCommands,
  DetailCommands,
  Taken,
} from "../log/protocol/commands.ts";
import { detailsOf } from "../log/details.ts";
import type { JobCommands } from "../log/protocol/job-commands.ts";
import { leftByJobs, type JobRecord } from "../log/jobs.ts";
import type { Input } from "../log/running-turn.ts";
import { contextIn } from "../log/message-context.ts";
import { digestOf, isReused, lastContextOf, stopReceipt } from "../log/state.ts";
import { admitContext } from "../turn/context/turn-values.ts";
import { assertCanRun, takeAnswers } from "./answers.ts";
import { INPUTS, parse } from "../log/protocol/command-inputs.ts";
import { stopJobs } from "./job-endings.ts";
import type { OwnedLog } from "./owned-log.ts";
import { relay } from "./relay.ts";
import { WITHHELD } from "../log/branch.ts";
import { ERASURES, type Erasure } from "../log/review-time.ts";

/** The commands that change a conversation. */
export type Change = Exclude<
  keyof ConversationCommands,
  | "answerAll"
  | "checkOutput"
  | "draft"
  | "greet"
  | "modelOutputs"
  | "speak"
  | "upgraded"
  | keyof DetailCommands
  | keyof JobCommands
  | HistoryCommand
>;
type HistoryCommand = "edit" | "redo" | "retry" | "rewind" | "switchBranch" | "import" | "fork";

/** Validates a command and appends its entry, synchronously. A retry under the same id appends nothing. */
type Decide<K extends Change> = (log: OwnedLog, input: unknown, id: string) => CommandOutput<K>;

/** Maximum number of messages that may wait for a turn in one conversation. */
const MAX_WAITING = 100;

/** Returns the owner's handler for each command that changes a conversation. */
export function decisions(assistant: Assistant): { readonly [K in Change]: Decide<K> } {
  return {
    send(log, input, id) {
      const given = parse(INPUTS.send, input);
      const { text, attachments = [], parts, metadata, whileBusy, caller, announces } = given;
      if (announces) return once(log, announces.id, () => assertQueueCapacity(log, announces));
      const files = checkAttachments(attachments, "the message");
      if (text.trim() === "" && files.length === 0) {
        throw new MeshError("INVALID_INPUT", "A message needs a text or an attachment.");
      }
      const [undecodable] = files.flatMap((file) => textProblem(file) ?? []);
      if (undecodable) throw new MeshError("INVALID_INPUT", undecodable);
      const said = {
        text,
        ...(files.length > 0 && { attachments: files }),
        ...(parts && { parts }),
        ...(metadata !== undefined && { metadata }),
      };
      const receipt = log.state.receipts.get(id);
      if (receipt && receipt[1] !== digestOf(said)) {
        const problem = `The conversation has another message with the id ${quote(id)}.`;
        throw new MeshError("CONFLICT", problem, { retryable: false });
      }
      return once(log, id, () => {
        if ((log.state.promptedAt ?? 0) > (given.follows ?? Infinity)) throw overtaken();
        assertQueueCapacity(log, sizeOfMessage(said));
        // A stopped message must not steer or replace a turn that has begun after the stop.
        const isStopped = log.state.receipts.has(stopReceipt(id));
        const policy = isStopped ? "wait" : (whileBusy ?? assistant.whileBusy ?? "wait");
        const guards = log.state.speaker?.guards || assistant.checks?.before !== undefined;
        log.add({
          type: "message",
          id,
          ...said,
          whileBusy: policy,
          ...(guards && { guarded: true }),
          ...(caller && { caller }),
          ...admitContext(assistant, given, caller !== undefined),
          ...request(given, caller ? undefined : ASSISTANT_PREFIX + assistant.name),
        });
      });
    },
    regenerate: (log, input, id) =>
      once(log, id, () => {
        const { turn, waiting, messages, [WITHHELD]: withheld } = log.state;
        if (turn || waiting.length > 0) {
          const problem = "A turn is running. Stop it, or wait for its end, before you regenerate.";
          throw new MeshError("CONFLICT", problem, { retryable: false });
        }
        if (messages.length === 0 && withheld === undefined) {
          throw new MeshError("INVALID_INPUT", "The conversation has no answer to regenerate.");
        }
        const sent = parse(INPUTS.regenerate, input) ?? {};
        const given = { ...contextIn(sent), contextType: sent.contextType };
        const isAsked = log.state.caller !== undefined;
        const context = admitContext(assistant, { ...lastContextOf(log.state), ...given }, isAsked);
        log.add({ type: "regenerate", id, ...context, ...request() });
      }),
    answer(log, input, command) {
      const given = parse(INPUTS.answer, input);
      assertCanRun(assistant, log.state, given);
      return takeAnswers(log, [given], command);
    },
    report(log, input, id) {
      const given = parse(INPUTS.report, input);
      if (log.state.title === undefined) return false;
      once(log, id, () => log.add({ type: "report", id, ...given, ...request() }));
      return true;
    },
    relay: (log, input, id) => relay(log, parse(INPUTS.relay, input), id),
    stop(log, input, id) {
      const { turn, receipts } = log.state;
      const { turn: named, asked } = parse(INPUTS.stop, input);
      const meant = named ?? turn?.id;
      if (receipts.has(id)) return true;
      if (asked !== undefined && !withdraw(log, asked)) return false;
      const isWhole = named === undefined && asked === undefined;
      const isMeant = ({ job, work }: JobRecord) =>
        work!.turn === meant || (isWhole && job.kind !== "reminder");
      const hadJobs = stopJobs(log, "The conversation was stopped.", isMeant);
      const isRunning = turn !== undefined && turn.id === meant;
      // If only jobs were stopped and no turn runs, the `stop` entry serves only to deduplicate a retry of the command.
      if (isRunning || (hadJobs && !turn)) log.add({ type: "stop", id });
      return isRunning || hadJobs;
    },
    delete(log, input, id) {
      const { receipts, lastTurn, turn, waiting, colleagues, erasures } = log.state;
      if (receipts.has(id)) return true;
      if (isOutdated(log.state, input)) return false;
      const isBranched = log.state.edits ?? log.state.origin ?? log.state.copying;
      if (
        !lastTurn &&
        !turn &&
        waiting.length === 0 &&
        !isBranched &&
        ![...receipts.keys()].some((one) => one.startsWith(stopReceipt(""))) &&
        !detailsOf(log.state).metadata
      )
        return false;
      const jobConversations = leftByJobs(log.state);
      const asked = {
        ...(colleagues && { colleagues }),
        ...(jobConversations && { jobConversations }),
      };
      log.add({ type: "deleted", id, ...asked });
      setErasures(log, erasures ?? []);
      return true;
    },
  };
}

/** The error for a command whose sender has compared its page with the log before the newest message. */
export function overtaken(): MeshError {
  const text = "Another message has arrived meanwhile, so nothing was sent. Reload the page.";
  return new MeshError("CONFLICT", text, { retryable: false });
}

/** Whether a deletion means an earlier use of the conversation's id, which has been deleted already. */
export function isOutdated(state: OwnedLog["state"], input: unknown): boolean {
  return isReused(state, parse(INPUTS.delete, input)?.upTo);
}

function targetOf(one: Erasure): string {
  if ("jobs" in one) return `jobs ${one.jobs.seed}`;
  return "asked" in one ? `${one.colleague} ${one.asked}` : one.colleague;
}

/** Stores all pending erasures. Each replaces an earlier one of the same conversations. */
export function setErasures(log: OwnedLog, all: readonly Erasure[]): void {
  if (all.length > 0 || log.state.erasures?.length)
    log.add(ERASURES.of([...new Map(all.map((one) => [targetOf(one), one])).values()]));
}

/** Stores the stops of a turn that these colleagues have not confirmed. */
export function addStops(log: OwnedLog, asked: string, colleagues: readonly string[]): void {
  const stops = colleagues.map((colleague) => ({
    command: asked,
    since: Date.now(),
    colleague,
    asked,
  }));
  setErasures(log, [...(log.state.erasures ?? []), ...stops]);
}

function once(log: OwnedLog, id: string, add: () => void): Taken {
  const receipt = log.state.receipts.get(id);
  if (receipt) return { after: receipt[0], repeated: true };
  const after = log.position;
  add();
  return { after, repeated: false };
}

/** Withdraws the waiting messages of another assistant's call or turn. Returns true if the running turn answers such a message. */
function withdraw(log: OwnedLog, asked: string): boolean {
  const isMeant = (one: Input): boolean =>
    one.type === "message" && (one.id === asked || one.caller?.turn === asked);
  const inputs = log.state.waiting.filter(isMeant).map(({ id }) => id);
  if (inputs.length > 0) log.add({ type: "withdrawal", inputs });
  return log.state.turn?.inputs.some(isMeant) ?? false;
}

function assertQueueCapacity({ state }: OwnedLog, size: MessageSize): void {
  assertBytesFit(state, size);
  // Approval requests relayed from background jobs share this queue, but must not count against the user's limit of waiting messages.
  if (state.waiting.filter((one) => !("relays" in one)).length < MAX_WAITING) return;
  const problem = `${MAX_WAITING} messages wait in this conversation already.`;
  throw new MeshError("OVERLOADED", problem, { details: { retryAfterMs: 1_000 } });
}

/** Captures the budgets and the trace of the running command, so that they apply to its turn in whichever process runs the turn. */
function request(
  { awaitsJobs, unattended }: Partial<CommandInput<"send">> = {},
  receiver?: string,
): Pick<MessageEntry, "request"> {
  const work = currentWork();
  const [budgets, trace] = [modelBudgetsOf(work), sampledTrace(work)];
  const [chain, callLimits] = [chainPlace(work, receiver), callLimitsOf(work)];
  const more = {
    ...(trace && { trace }),
    ...(chain && { chain }),
    ...(callLimits && { callLimits }),
    ...(awaitsJobs && { awaitsJobs }),
    ...(unattended && { unattended }),
  };
  return budgets.length + Object.keys(more).length > 0 ? { request: { budgets, ...more } } : {};
}
