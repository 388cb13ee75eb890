import type { ThreadCall, ThreadKeeper } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { z } from "zod";
import { entriesBackwards } from "../client/backwards.ts";
import { parse } from "../log/protocol/command-inputs.ts";
import { callOffJobs, costOfJobs } from "../host/job-endings.ts";
import type { HostAccess } from "../host/conversation-host.ts";
import type { OwnedLog } from "../host/owned-log.ts";
import type { CommandInput } from "../log/protocol/commands.ts";
import { JOB_INPUTS, type JobCommands, type JobReading } from "../log/protocol/job-commands.ts";
import { MAX_BATCH, resultsText } from "../log/job-words.ts";
import { hasEnded, isUnlisted, ownJobs, type JobRecord } from "../log/jobs.ts";
import type { ConversationState } from "../log/state.ts";
import { sourceOfJob } from "../team/colleague.ts";
import { isCalledOff } from "../team/callers.ts";
import * as decide from "./decisions.ts";

const WITHDRAWN = "The job was called off.";

function inputOf<K extends keyof JobCommands>(command: K, input: unknown): CommandInput<K> {
  return parse(JOB_INPUTS[command] as z.ZodType, input) as CommandInput<K>;
}

/** The handlers of the commands about jobs. Every assistant has them, because a hand-off's speaker may start jobs in its conversations. */
export function jobHandlers(
  mesh: Mesh,
  conversationHost: HostAccess,
  home: string,
): ThreadKeeper["handlers"] {
  const servingSince = Date.now();
  const handler =
    <K extends keyof JobCommands>(
      command: K,
      decision: (log: OwnedLog, input: CommandInput<K>, call: ThreadCall) => unknown,
    ) =>
    async (input: unknown, call: ThreadCall) => {
      const given = inputOf(command, input);
      return conversationHost.decide(call, (log) => decision(log, given, call));
    };

  async function cancelJob(input: unknown, call: ThreadCall): Promise<boolean> {
    const { job: id, byModel } = inputOf("cancelJob", input);
    const [top = "", ...path] = id.split(".");
    const decided = await conversationHost.decide(call, (log) => {
      const record = decide.jobNamed(log.state, id);
      if (record.work || hasEnded(record.job)) return decide.cancel(log, record, byModel);
      return decide.jobNamed(log.state, top).job;
    });
    if (typeof decided === "boolean") return decided;
    const below = { job: `job-${path.join(".")}` };
    return sourceOfJob(mesh, call.thread, decided).sendCommand("cancelJob", below, { id: call.id });
  }

  async function readJobs(input: unknown, call: ThreadCall): Promise<JobReading | null> {
    const given = inputOf("readJobs", input);
    const found = await conversationHost.decide(call, ({ state }) => waitedFor(state, given));
    if (found === null) return null;
    const { ended, ...reading } = found;
    const whole = await Promise.all(ended.map((one) => withWholeResult(one, call.thread)));
    return { ...reading, text: whole.length > 0 ? resultsText(whole) : "" };
  }

  async function withWholeResult(record: JobRecord, thread: string): Promise<JobRecord> {
    const { readAt, resultAt, ...rest } = record;
    if (readAt === undefined) return record;
    for await (const { event } of entriesBackwards(
      { store: conversationHost.store, thread },
      ...resultAt!,
    )) {
      if (event.type === "job" && event.change?.result)
        return { ...rest, result: event.change.result };
    }
    return record;
  }

  /** Decides about a job. An inherited job is first canceled if a caller has stopped its work while this assistant had no host. */
  async function afterCallersCheck(
    key: string,
    call: ThreadCall,
    decision: (log: OwnedLog) => unknown,
  ): Promise<unknown> {
    const { state, turn, output } = await conversationHost.decide(call, (log) => {
      const record = log.state.caller && decide.byKey(log.state, key);
      const isInherited = record && !hasEnded(record.job) && record.job.askedAt < servingSince;
      return isInherited
        ? { state: log.state, turn: record.work!.turn }
        : { output: decision(log) };
    });
    if (state === undefined) return output;
    const isOff = await isCalledOff(mesh, { home, thread: call.thread, state }, turn, call.signal);
    return conversationHost.decide(call, (log) => {
      if (isOff && log.state.caller?.jobDepth !== undefined) decide.close(log);
      else if (isOff) callOffJobs(log, turn);
      return decision(log);
    });
  }

  return {
    openJobs: handler("openJobs", (log, jobs) => jobs.map((one) => decide.open(log, one))),
    async fetchJob(input, call) {
      const given = inputOf("fetchJob", input);
      const fetch = (log: OwnedLog) => decide.fetch(log, given, call);
      return given.begins
        ? conversationHost.decide(call, fetch)
        : afterCallersCheck(given.key, call, fetch);
    },
    updateJob: handler("updateJob", decide.update),
    relayJob: handler("relayJob", decide.relayed),
    endJob: handler("endJob", decide.end),
    async wakeJob(input, call) {
      const given = inputOf("wakeJob", input);
      return afterCallersCheck(given.key, call, (log) => decide.wake(log, given));
    },
    messageJob: handler("messageJob", decide.message),
    listJobs: handler("listJobs", ({ state }) =>
      ownJobs(state).flatMap((one) => (isUnlisted(one) ? [] : one.job)),
    ),
    async closeJob(_input, call) {
      const passed = await conversationHost.decide(call, (log) => {
        decide.close(log);
        return log.state.questions.filter(({ through, inJob }) => through && !inJob);
      });
      // Open approval requests of an assistant that was called as a tool are withdrawn in that assistant's own conversation.
      const refusal = { approved: false, reason: WITHDRAWN, ended: "withdrawn" };
      const withdraw = ({ id }: { id: string }) =>
        conversationHost.answer({ question: id, ...refusal }, { ...call, id: `withdrawn ${id}` });
      await Promise.allSettled(passed.map(withdraw));
      return null;
    },
    cancelJob,
    readJobs,
  };
}

const isPending = ({ job, unread }: JobRecord) => !job.dueAt && (!hasEnded(job) || unread);

/** Selects the jobs that the model is waiting for. Returns null if the model has to keep waiting. */
function waitedFor(
  state: ConversationState,
  { jobs, until, patient: ignoresInputs }: CommandInput<"readJobs">,
) {
  const meant = jobs
    ? [...new Set(jobs)].map((id) => decide.ownJobNamed(state, id))
    : ownJobs(state).filter(isPending);
  const open = meant.map(({ job }) => job).filter((job) => !hasEnded(job));
  const ended = meant.filter(({ job }) => hasEnded(job)).slice(0, MAX_BATCH);
  const isWorking = open.some(({ status }) => status === "queued" || status === "running");
  const isOver = !isWorking || until === "now" || (until === "any" && ended.length > 0);
  const interrupted = !isOver && !ignoresInputs && state.waiting.length > 0;
  if (!isOver && !interrupted) return null;
  // A tool's result cannot carry the files of a job, so such a job still starts a turn.
  const read = ended.filter(({ unread, result }) => unread && !result?.attachments);
  return {
    ended: ended.map((one) => Object.assign({}, one)),
    read: read.map(({ job }) => job.id),
    cost: costOfJobs(read),
    hasError: ended.some(({ job }) => job.status === "failed" || job.fault),
    open: open.map(({ id, status }) => ({ id, status })),
    interrupted,
  };
}
