import { MeshError, sleep, type ThreadCall } from "@plexus/core";
import { entriesBackwards, type Placed, type StoredLog } from "../client/backwards.ts";
import { stopJobs } from "../host/job-endings.ts";
import { overtaken } from "../host/commands.ts";
import type { HostAccess } from "../host/conversation-host.ts";
import type { OwnedLog } from "../host/owned-log.ts";
import { BRANCH, WITHHELD, branchOf, type Branch } from "../log/branch.ts";
import { assertCopyComplete } from "../log/copy.ts";
import { owes } from "../log/deferred.ts";
import { isAbandoned, jobsNote, ownJobs, type JobRecord } from "../log/jobs.ts";
import { firstPart, type Input } from "../log/running-turn.ts";
import { firstTitle, type ConversationState } from "../log/state.ts";
import { outcomesBehind, pendingAt, withdrawn, type Cut } from "./cut.ts";
import { abandonedRange, abandonedRuns, keptJobs, questionsOf, repeatedResults } from "./kept.ts";

/** A command that rewinds a conversation to an earlier log position, such as an edit or a regeneration. */
export interface Rewind<T> {
  /** The id of the message or turn that is replaced, for readers. */
  readonly replaces: string;
  /** The position up to which the sender knows the log. A later message makes the command fail. */
  readonly comparedAt?: number | undefined;
  /** Runs before each attempt, and throws if the command is invalid. Returning a result ends the command, as for a duplicate. */
  check(log: OwnedLog): T | undefined;
  /** Finds the entry that the command names. Returns undefined if the entry will be stored only when the running turn ends. */
  find(stored: StoredLog): Promise<Placed | undefined>;
  cut(stored: StoredLog, found: Placed, last: number): Promise<Cut>;
  /** True if the last answer before the cut is to be regenerated. */
  readonly regenerates?: true;
  /**
   * Adds the first input of the new branch, in the same write as the rewind entry.
   * @param after the log position before the rewind entry
   */
  finish(log: OwnedLog, after: number): T;
}

/** Rewinds the conversations of the assistants that were asked after a cut. Resolves with the turns that they forget, by assistant. */
export type RewindColleagues = (
  stored: StoredLog,
  range: { readonly after: number; readonly upTo: number },
  others: readonly string[],
  call: ThreadCall,
) => Promise<ReadonlyMap<string, ReadonlySet<string>>>;

/** Interval in ms at which an edit polls for the end of the turn that it has stopped. */
const POLL_MS = 25;
const EDITED = "The conversation was changed before this point, so the request is withdrawn.";

/** Carries out a rewind. It reads the log while other commands go on, and begins again if they have changed the conversation. */
export async function rewind<T>(
  conversationHost: HostAccess,
  colleagues: RewindColleagues,
  call: ThreadCall,
  job: Rewind<T>,
): Promise<T> {
  const stored = { store: conversationHost.store, thread: call.thread };
  let found: Placed | undefined;
  let searched: string | undefined;
  let known = job.comparedAt ?? Infinity;
  for (; ; call.signal.throwIfAborted()) {
    const now = await conversationHost.decide(call, (log) => {
      const { state, position } = log;
      assertCopyComplete(state);
      const result = job.check(log);
      if (result !== undefined) return { result };
      assertNothingOwed(state);
      for (const one of state.waiting)
        if ((state.receipts.get(one.id)?.[0] ?? -1) >= (job.comparedAt ?? Infinity))
          assertNoMessage(one);
      const { colleagues: others = [], title } = state;
      const isReady = searched === versionOf(state) && makeIdle(log, found, call.id);
      return {
        isReady: isReady && log.position === position,
        position,
        apartFromJobs: apartFromJobs(log),
        state,
        others,
        title,
        version: versionOf(state),
      };
    });
    if ("result" in now) return now.result;
    for await (const { event } of entriesBackwards(stored, known, now.position))
      assertNoMessage(event);
    known = Math.max(known, now.position);
    if (searched !== now.version || (now.isReady && found === undefined)) {
      [found, searched] = [await job.find(stored), now.version];
      continue;
    }
    if (!now.isReady) {
      await sleep(POLL_MS, call.signal);
      continue;
    }
    const cut = await job.cut(stored, found!, now.position);
    const outcomes = await outcomesBehind(stored, cut, now.position);
    const behind = { after: cut.position, upTo: now.position };
    const forgotten = await colleagues(stored, behind, now.others, call);
    const results = await repeatedResults(stored, now.state, cut, outcomes);
    const runs = await abandonedRuns(stored, now.state, cut, outcomes);
    const branch = branchAt(cut, [...runs, ...outcomes.notes, ...results], job.regenerates);
    if (isEmpty(cut.state) && now.title === titleOf(found!)) branch.untitled = true;
    const staying = pendingAt(cut).filter(
      ({ through = "", turn }) => !forgotten.get(through)?.has(turn),
    );
    const done = await conversationHost.decide(call, (log) => {
      if (apartFromJobs(log) !== now.apartFromJobs) return undefined;
      const kept = keptJobs(log.state, cut, outcomes);
      const open = [
        ...staying,
        ...outcomes.owed.map(({ event }) => event),
        ...questionsOf(log.state, kept),
      ];
      const range = abandonedRange(log.state, cut, outcomes);
      return log.batch(() => {
        const gone = log.state.questions.filter(({ id }) => !open.some((one) => one.id === id));
        for (const question of gone) log.add(withdrawn(question, EDITED));
        abandonJobs(log, new Set(kept));
        const after = log.position;
        log.add({ type: "rewind", id: call.id, replaces: job.replaces, range });
        log.add(BRANCH.of(branch));
        if (cut.end) log.add(cut.end);
        return { result: job.finish(log, after) };
      });
    });
    if (done) return done.result;
  }
}

function assertNoMessage({ type }: { readonly type: string }): void {
  if (type === "message") throw overtaken();
}

/** Cancels the jobs whose calls leave the branch, so that the model never hears of them. */
function abandonJobs(log: OwnedLog, kept: ReadonlySet<JobRecord>): void {
  const isLeaving = (record: JobRecord) => !kept.has(record) && !isAbandoned(record);
  const abandoned = ownJobs(log.state)
    .filter(isLeaving)
    .map(({ job }) => job.id);
  stopJobs(log, EDITED, isLeaving);
  // `read` reduces each record's `work` to what the cleanup needs.
  if (abandoned.length > 0) log.add(jobsNote({ abandoned, read: abandoned }));
}

/** A counter for detecting concurrent changes. It ignores job entries, whose progress would otherwise make an edit retry forever. */
function apartFromJobs({ position, state }: OwnedLog): number {
  return position - (state.jobs?.positions ?? 0);
}

/** A version string that changes whenever a found entry may have left the current branch. */
function versionOf({ edits = 0, deletedAt = 0 }: ConversationState): string {
  return `${deletedAt}.${edits}`;
}

const isOutcome = (one: Input) => one.type === "answer" || (one.type === "report" && !one.jobs);

/** An edit must not drop a decision whose call has not run, or an outcome that the asking assistant has not been told. */
function assertNothingOwed({ turn, waiting, caller }: ConversationState): void {
  const mustReport = turn && caller && firstPart(turn).inputs.some(isOutcome);
  // The value for a tool that the user answers runs nothing, so the edit can wait until a turn has stored it.
  const isDecision = (one: Input) =>
    isOutcome(one) && !(one.type === "answer" && one.question.outputSchema);
  const isOwed = turn && owes({ ...turn, inputs: turn.inputs.filter(isDecision) });
  if (!waiting.some(isDecision) && !isOwed && !mustReport) return;
  const text = "An approval is being carried out. Try again when its turn has ended.";
  throw new MeshError("CONFLICT", text, { retryable: false });
}

/** Withdraws the waiting messages from the replaced one on, and stops the running turn. True once the conversation is idle. */
function makeIdle(log: OwnedLog, found: Placed | undefined, command: string): boolean {
  const { turn, waiting, receipts } = log.state;
  const from = found?.event.type === "message" ? found.before : 0;
  const inputs = waiting
    .filter(({ type }) => type !== "answer")
    .map(({ id }) => id)
    .filter((id) => (receipts.get(id)?.[0] ?? from) >= from);
  if (inputs.length > 0) log.add({ type: "withdrawal", inputs });
  if (turn && !turn.ending) log.add({ type: "stop", id: `stop ${turn.id} for ${command}` });
  return turn === undefined && waiting.length === 0;
}

function branchAt({ state }: Cut, notes: Branch["messages"], regenerates = false): Branch {
  const branch = branchOf(state);
  // Drop the waiting answers to questions: the messages in `notes` tell the model their outcomes instead.
  branch.waiting = branch.waiting.filter(({ type }) => type === "message");
  if (notes.length === 0) return branch;
  // Count the trailing messages that a regeneration removes: the last answer, or the placeholders of messages that no model has read.
  const last = state[WITHHELD]?.stubs ?? Number(branch.messages.at(-1)?.role === "assistant");
  branch.messages.splice(branch.messages.length - (regenerates ? last : 0), 0, ...notes);
  if (!regenerates) delete branch[WITHHELD];
  return branch;
}

function isEmpty({ messages, waiting, lastTurn }: ConversationState): boolean {
  return messages.length + waiting.length === 0 && lastTurn === undefined;
}

function titleOf({ event }: Placed): string | undefined {
  return event.type === "message" ? firstTitle(event) : undefined;
}
