import { withoutSecrets, type QuestionEntry, type ReportEntry, type TurnCost } from "@plexus/core";
import type { ConversationEvent, EventOf } from "../client/events.ts";
import type { JobOutcome, JobUpdate } from "../log/protocol/job-commands.ts";
import { excerptOf } from "../log/job-words.ts";
import { hasEnded } from "../log/jobs.ts";
import { shownCall } from "../log/transcript.ts";
import { watcher } from "../team/colleague-progress.ts";
import { FREE, plus } from "../turn/turn-end.ts";

/** The state of a job's conversation, built from its events. Every host that replays them from the start gets the same `news`. */
export class ChildView {
  /** The job's approval requests and their outcomes, in the order in which the parent conversation is to show them. */
  readonly news: Pick<ReportEntry, "asked" | "settled">[] = [];
  /** The id of the last turn that has ended. */
  lastTurn: string | undefined;
  /** The time from which the deadline counts: that of the first message, or of the last answer to a question. */
  clockStart = 0;
  isDeleted = false;
  /** True once the job's assistant has finished a turn or started jobs of its own, so that the job needs no concurrency slot. */
  needsNoSlot = false;
  readonly #update: (update: JobUpdate) => void;
  readonly #watch: (event: ConversationEvent) => void;
  readonly #questions = new Map<string, { question: QuestionEntry; answer?: EventOf<"answer"> }>();
  readonly #openJobs = new Set<string>();
  readonly #jobCosts = new Map<string, TurnCost>();
  /** The ids of the reports that only relay child jobs' questions. The turns for those reports are not the job's result. */
  readonly #relays = new Set<string>();
  #result: EventOf<"turn-end"> | undefined;
  #isInTurn = false;
  #ofTurns: TurnCost = FREE;
  #ofRunningTurn: TurnCost = FREE;
  /** The cost of child jobs that the running turn's cost includes, and that must not be counted twice. */
  #counted: TurnCost = FREE;

  constructor(assistant: string, update: (update: JobUpdate) => void) {
    this.#update = update;
    this.#watch = watcher(assistant, (value) => update({ progress: excerptOf(value) }));
  }

  /** True while one of the job's questions (approval requests) has no answer. */
  get isAsking(): boolean {
    return [...this.#questions.values()].some(({ answer }) => answer === undefined);
  }

  /** No turn, job or question is open. An input may still wait for its turn, which only the conversation's state shows. */
  get mayBeDone(): boolean {
    const isOpen = this.#isInTurn || this.#openJobs.size > 0 || this.#questions.size > 0;
    return !isOpen && this.#result !== undefined;
  }

  get outcome(): JobOutcome {
    const { status, text, output, error } = this.#result!;
    if (error) return { status: "failed", text: withoutSecrets(error.message) };
    if (status !== "completed") return { status: "canceled", text: "The assistant was stopped." };
    return { status, text: output === undefined ? text : JSON.stringify(output) };
  }

  handleEvent(event: ConversationEvent): void {
    this.#watch(event);
    this.#trackQuestions(event);
    if (event.type === "deleted") this.isDeleted ||= !event.restored;
    else if (event.type === "message") this.clockStart ||= event.at;
    else if (event.type === "turn-start") this.#isInTurn = true;
    else if (event.type === "report" || event.type === "tool-result") {
      if (event.type === "report" && event.relays) this.#relays.add(event.id);
      if (event.jobs && event.cost) this.#counted = plus(this.#counted, event.cost);
    } else if (event.type === "reply") {
      this.#ofRunningTurn = plus(this.#ofRunningTurn, event);
      this.#update({ cost: this.#cost() });
    } else if (event.type === "turn-end") {
      if (!event.inputs.some((id) => this.#relays.delete(id))) this.#result = event;
      this.#ofTurns = plus(this.#ofTurns, minus(event, this.#counted));
      this.#ofRunningTurn = this.#counted = FREE;
      [this.lastTurn, this.#isInTurn, this.needsNoSlot] = [event.turn, false, true];
      this.#update({ cost: this.#cost() });
    } else if (event.type === "job") {
      const { job } = event;
      this.needsNoSlot = true;
      // A due reminder counts as its turn, because a log of 0.4.0 may show it as open after that turn.
      if (hasEnded(job) || (job.dueAt && job.startedAt)) this.#openJobs.delete(job.id);
      else this.#openJobs.add(job.id);
      if (job.cost && !job.parent) this.#jobCosts.set(job.id, job.cost);
      this.#update({ below: [job], cost: this.#cost() });
    }
  }

  #cost(): TurnCost {
    return [...this.#jobCosts.values()].reduce(plus, plus(this.#ofTurns, this.#ofRunningTurn));
  }

  #trackQuestions(event: ConversationEvent): void {
    if (event.type === "question") {
      const { type, turn, id, call, answerer, from, reason } = event;
      const question = {
        type,
        turn,
        id,
        call,
        answerer,
        ...(from && { from }),
        ...(reason && { reason }),
      };
      this.#questions.set(id, { question });
      this.news.push({ asked: [question], settled: [] });
    } else if (event.type === "answer" && this.#questions.has(event.id)) {
      const open = Object.assign(this.#questions.get(event.id)!, { answer: event });
      this.clockStart = event.at;
      // Settle without waiting for a tool result: a check's approval request gets none, and a withdrawn request may get none.
      if (open.question.call.id === event.id || event.ended === "withdrawn")
        this.#settle(event.id, !event.approved);
    } else if (event.type === "tool-result" && this.#questions.get(event.question ?? "")?.answer) {
      this.#settle(event.question!, event.failed === true);
    }
  }

  #settle(id: string, failed: boolean): void {
    const { question, answer: given } = this.#questions.get(id)!;
    const { position: _, at: __, show: ___, ...answer } = given!;
    const ran = failed ? "was approved, and has no result" : "was approved, and has run";
    const outcome = `The call ${shownCall(question.call)} ${answer.approved ? ran : "was refused"}.`;
    const settled = { answer: { ...answer, command: `relayed ${id}` }, call: question.call };
    this.#questions.delete(id);
    this.news.push({ asked: [], settled: [{ ...settled, outcome, failed }] });
  }
}

function minus(whole: TurnCost, part: TurnCost): TurnCost {
  return plus(whole, {
    inputTokens: -part.inputTokens,
    outputTokens: -part.outputTokens,
    costUsd: -part.costUsd,
  });
}
