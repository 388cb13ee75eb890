import {
  ASSISTANT_PREFIX,
  MeshError,
  checkTools,
  conversationAt,
  keepWaiting,
  sleep,
  toTimerMs,
  truncate,
  currentWork,
  type AskingAssistant,
  type Duration,
  type Job,
  type JobWork,
} from "@plexus/core";
import { tool, type Tool, type ToolContext } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { z } from "zod";
import type { Assistant } from "../assistant.ts";
import { Source } from "../client/source.ts";
import { JOB_DEFAULTS } from "../job-options.ts";
import type { CommandInput } from "../log/protocol/commands.ts";
import { askedIn } from "../log/job-words.ts";
import { hasEnded } from "../log/jobs.ts";
import { contextOfTurn } from "../log/message-context.ts";
import { requestOf } from "../log/running-turn.ts";
import { callersOf } from "../team/callers.ts";
import { assertProtected } from "../team/safeguards.ts";
import { awaitRemote } from "../team/waiting.ts";
import { readingOf } from "../turn/tools/approved-input.ts";
import type { BindableTool } from "../turn/tools/bound-tool.ts";
import { budgetsOf } from "../turn/budget.ts";
import type { TurnContext } from "../turn/context/context.ts";
import { evalLimitsOf } from "../turn/context/setting.ts";
import { JobAllowance } from "./allowance.ts";
import { backgroundOf, type Background } from "./background.ts";
import { JobOpener } from "./opener.ts";
import { reminderTools } from "./reminders.ts";
import { WakeSignal, type Watches } from "./watch.ts";

/** The host's services that the tools for starting and managing background jobs need. */
export interface JobServices {
  readonly mesh: Mesh;
  readonly watches: Watches;
  /** Submits the task of a job, or the timer of a reminder. */
  submit(address: JobAddress, terms: JobTerms): Promise<void>;
  /** The error for calls that would start a job. Set only if this process's role lacks the permission to execute jobs. */
  readonly refusal: Error | undefined;
}

/** How the task of a job is submitted. */
export interface JobTerms {
  readonly about: string | undefined;
  readonly dueAt?: number | undefined;
  /** True if another job has started this one. A host that is full of waiting jobs still takes it. */
  readonly isNested?: boolean;
}

/** The input of a job's task. */
export interface JobAddress {
  readonly home: string;
  readonly thread: string;
  readonly key: string;
}

const IN_BACKGROUND =
  "It runs in the background: you get the id of a job at once, and its result later.";
const RECEIPT =
  "The job has been started. You will be woken with its result, so you may end your turn.";
const INTERRUPTED =
  "Something else needs you first. End your turn now: you will be woken with the other results.";
const NOT_YET =
  "You will be woken with the other results. A job that is waiting needs a person's approval.";
/** Delay in ms before job results are read, so that jobs which finish together cause only one read. */
const SETTLE_MS = 50;
const MAX_LISTED = 250;

const job = z.string().describe("The id of a job, such as job-1");
const INPUTS = {
  none: z.object({}),
  wait: z.object({
    jobs: z.array(job).optional().describe("Default: all jobs whose results you have not read"),
    until: z
      .enum(["all", "any"])
      .optional()
      .describe("any: until the first has ended. Default: all"),
  }),
  message: z.object({ job, message: z.string().trim().min(1) }),
  cancel: z.object({ job }),
};

/** The tools of one turn, in which background tools start jobs, and the tools with which the model manages these. */
export function withJobTools(
  services: JobServices,
  assistant: Assistant,
  context: TurnContext,
  tools: readonly Tool[],
): Tool[] {
  const background = backgroundOf(assistant);
  const calls = new JobCalls(services, assistant, context);
  const limits = evalLimitsOf(assistant);
  const all = tools.map((one): Tool => {
    const work = background.get(one.name);
    if (work === undefined) return one;
    const { timeout } = work;
    return calls.starter(
      one,
      limits?.stubsJob(one.name) ? { kind: "tool", tool: one, timeout } : work,
    );
  });
  const managing: Tool[] = [];
  const kinds = new Set([...background.values()].map(({ kind }) => kind));
  if (kinds.size > 0 || assistant.reminders) managing.push(...calls.listAndCancel());
  if (kinds.size > 0) managing.push(calls.waiter());
  if (kinds.has("assistant")) managing.push(calls.messenger());
  if (assistant.reminders) managing.push(...reminderTools((...given) => calls.start(...given)));
  for (const one of managing) all.push({ ...one, managesJobs: true } as BindableTool);
  checkTools(all, undefined);
  return all;
}

/** Executes one turn's job-related tool calls, as commands to the conversation's owner, which is another process after a hand-off. */
class JobCalls {
  readonly #services: JobServices;
  readonly #assistant: Assistant;
  readonly #context: TurnContext;
  readonly #source: Source;
  readonly #allowance: JobAllowance;
  readonly #opener: JobOpener;

  constructor(services: JobServices, assistant: Assistant, context: TurnContext) {
    this.#services = services;
    this.#assistant = assistant;
    this.#context = context;
    this.#source = new Source(services.mesh, context.home, context.thread);
    this.#allowance = new JobAllowance(this.#source.mesh, assistant, context);
    this.#opener = new JobOpener(this.#source, this.#allowance);
  }

  starter(given: Tool, work: Background): BindableTool {
    const { caller } = this.#context.state;
    // A colleague that waits for this turn expects the whole answer from it.
    const isColleague = caller !== undefined && caller.jobDepth === undefined;
    // So does a client of the gateway's protocols, but its next message ends the wait.
    const isAwaited = isColleague || requestOf(this.#context.turn)?.awaitsJobs === true;
    const { name, description } = given;
    const named = {
      name,
      kind: work.kind,
      ...("assistant" in work && { assistant: work.assistant }),
    };
    return {
      ...given,
      description: isAwaited ? description : `${description} ${IN_BACKGROUND}`,
      background: true,
      ...(!isAwaited && { show: true }), // a receipt holds only the job's id
      timeout: undefined,
      startJob: async (input, call, approved) => {
        const decided = { reading: readingOf(given, input), ...(approved && { approved }) };
        const id = await this.start(named, input, call, work.timeout, decided);
        if (!isAwaited) return { job: id, note: RECEIPT };
        return {
          job: id,
          ...(await this.#wait({ jobs: [id], until: "all", patient: isColleague }, call)),
        };
      },
    };
  }

  listAndCancel(): Tool[] {
    const list = tool("list_jobs", {
      description: "Lists your background jobs and reminders, with their status and progress.",
      input: INPUTS.none,
      run: async (_, { signal }) => {
        const jobs = await this.#source.sendCommand("listJobs", null, { signal });
        const first = [
          ...jobs.filter((one) => !hasEnded(one)),
          ...jobs.filter(hasEnded).toReversed(),
        ];
        const more = first.length > MAX_LISTED && { notListed: first.length - MAX_LISTED };
        return { jobs: first.slice(0, MAX_LISTED).map(listed), ...more };
      },
    });
    const cancel = tool("cancel_job", {
      description: "Cancels a background job, with all jobs that it has started, or a reminder.",
      input: INPUTS.cancel,
      run: async ({ job: id }, { key }) => {
        const input = { job: id, byModel: true };
        if (!(await this.#source.sendCommand("cancelJob", input)))
          return `${id} has ended already.`;
        this.#context.remarks.set(key, { jobs: [id] });
        return `${id} is canceled. What it has done until now stays done.`;
      },
    });
    return [list, cancel];
  }

  waiter(): Tool {
    return tool("wait_for_jobs", {
      description:
        "Waits for background jobs, and returns their results. It also reads the whole result of a job that has ended. If you end your turn instead, the results wake you.",
      input: INPUTS.wait,
      run: ({ jobs, until = "all" }, call) =>
        this.#wait({ jobs: jobs?.length ? jobs : undefined, until }, call),
    });
  }

  messenger(): Tool {
    return tool("message_job", {
      description:
        "Sends a further message to an assistant that is still working on a job of yours.",
      input: INPUTS.message,
      run: async ({ job: id, message: text }, { key }) => {
        await this.#source.sendCommand("messageJob", { job: id, text }, { id: key });
        return `${id} will read the message. Its result will answer that, too.`;
      },
    });
  }

  /** Stores the job, and then submits its task. A turn that is taken over does both again under the same key. */
  async start(
    named: Pick<Job, "kind" | "name" | "assistant" | "dueAt">,
    input: unknown,
    { key }: ToolContext,
    timeout?: Duration,
    decided?: Pick<JobWork, "reading" | "approved">,
  ): Promise<string> {
    const [assistant, context, { mesh }] = [this.#assistant, this.#context, this.#services];
    const { home, thread, state, turn, about } = context;
    if (this.#services.refusal) throw this.#services.refusal;
    if (named.assistant) assertProtected(mesh, context, ASSISTANT_PREFIX + named.assistant);
    const { max = JOB_DEFAULTS.max, deadline = JOB_DEFAULTS.deadline } = assistant.jobs ?? {};
    const own = assistant.jobs?.depth ?? JOB_DEFAULTS.depth;
    const jobDepth = Math.min(own, state.caller?.jobDepth ?? own);
    const { chain, speakers = [], labels } = callersOf(context);
    if (chain.length > jobDepth) {
      const problem = `Jobs may be nested ${jobDepth} deep, so you cannot start one. Do the work yourself, or answer with what you know.`;
      throw new MeshError("STEP_LIMIT", problem);
    }
    const caller: AskingAssistant = {
      ...callersOf(context),
      conversation: conversationAt(thread).id,
      turn: turn.id,
      budgets: budgetsOf({ ...context, mesh, assistant }),
      jobDepth,
      tree: this.#allowance.tree,
      ...(about && { about }),
    };
    const work = {
      key,
      turn: turn.id,
      input,
      ...decided,
      owners: [...new Set([assistant.name, ...chain, ...speakers])],
      ...(labels && { labels }),
      ...contextOfTurn(turn),
      request: this.#allowance.request,
      ...(named.assistant && { caller }),
      ...(about && { about }),
      deadlineMs: toTimerMs(timeout ?? deadline),
    };
    const done = keepWaiting(currentWork());
    try {
      const id = await this.#opener.open({ ...named, work, max });
      const isNested = state.caller?.jobDepth !== undefined;
      await this.#services.submit({ home, thread, key }, { about, dueAt: named.dueAt, isNested });
      return id;
    } finally {
      done();
    }
  }

  /** Waits for jobs' results. Storing this call's result marks the jobs as read, so a job's result is returned here or starts a turn. */
  async #wait(wanted: CommandInput<"readJobs">, { key, signal, timeoutMs }: ToolContext) {
    const ends = Date.now() + (timeoutMs ?? Infinity) * 0.8;
    const reading = await awaitRemote(this.#context, async () => {
      const wakeSignal = new WakeSignal();
      using _ = await this.#services.watches.add(this.#source, (event) => {
        const isRoutine = event.type === "job" && ["queued", "running"].includes(event.job.status);
        if (!isRoutine && event.type !== "progress") wakeSignal.notify();
      });
      for (;;) {
        const until = Date.now() < ends ? wanted.until : "now";
        const read = await this.#source.sendCommand("readJobs", { ...wanted, until }, { signal });
        if (read) return read;
        await wakeSignal.next(signal, ends - Date.now());
        await sleep(SETTLE_MS, signal);
      }
    });
    const { text, read, cost, open, interrupted, hasError } = reading;
    this.#context.remarks.set(key, { jobs: read, cost, ...(hasError && { diagnostic: "JOB" }) });
    if (open.length === 0)
      return { results: text || "No job is open, and you have read all results." };
    return { results: text, open, note: interrupted ? INTERRUPTED : NOT_YET };
  }
}

function listed(one: Job) {
  const { id, status, progress, dueAt } = one;
  const latest = progress !== undefined && { progress: truncate(JSON.stringify(progress), 100) };
  const due = dueAt && { at: new Date(dueAt).toISOString() };
  return { job: id, asked: askedIn(one, 100), status, ...latest, ...due };
}
