import { MAX_TIMER_MS, isMeshError, type LiveContext } from "@plexus/core";
import type { LoopAnswer, LoopEvent, Message } from "@plexus/llm";
import {
  modelMerge,
  workspaceEditor,
  type WorkspaceEditor,
  type WorkspaceTree,
} from "@plexus/workspace";
import { brokenBy, resultsInWords, type Task } from "../record/record.ts";
import { briefing, cut, paragraphs } from "./briefing.ts";
import { commandTools } from "./command-tool.ts";
import { isOutOfSteps, kindOf } from "./conclude.ts";
import { guarded, inOrder } from "./guarded.ts";
import type { CrewContext } from "./crew-context.ts";
import { candid } from "./withheld.ts";
import { ConflictRecorder } from "./conflict-recorder.ts";

const STEPS = 40;
/** The extra steps that an agent gets after it is told to finish: to commit, to resolve a conflict and commit again, and to answer. */
const LAST_STEPS = 3;
const LAST_CALL =
  'Your steps are used up. Call commit now, also if your change is not whole. Then answer "Done." if your task is complete, or else "Unfinished:" and what is missing.';
const REMINDERS = 2;
const OUT_OF_STEPS = `It did not finish within ${STEPS} steps.`;
const NO_CHANGE = 'If nothing has to change, begin your answer with "No change:" and say why.';
/** After a context overflow, prompts shrink to this share of the last one that fitted. `tokens` is the smallest workable size. */
const SHORTER = { share: 0.6, tokens: 4_000 };
const SYSTEM =
  "You are an implementer in a crew of coding agents. Do your own task, completely, in the style of the code around it. " +
  "Others edit the same files now: you are told what they commit, and must keep it. Read before you edit, and never weaken a test to make it pass. " +
  `Commit once, when your change is whole, with an imperative subject; then answer in one sentence. ${NO_CHANGE} If you cannot finish, begin it with "Unfinished:". You have ${STEPS} steps, each with any number of tool calls.`;
/** Model failures that would recur if the same conversation were retried. */
const HOPELESS = new Set<unknown>(["tooLong", "refused"]);

type Ending = Required<Pick<Task, "state" | "note">>;

/** Carries out a task, or records why it failed. Rejects only with errors that a resumed run may get past. */
export async function implement(crew: CrewContext, task: Task): Promise<void> {
  const { agent, title } = task;
  crew.signal.throwIfAborted();
  crew.tell({ type: "begins", agent, text: title });
  Object.assign(task, await attempt(crew, task));
  crew.save();
  crew.tell({ type: "ends", agent, text: task.note! });
}

async function attempt(crew: CrewContext, task: Task): Promise<Ending> {
  await using recorder = new ConflictRecorder(crew, task.agent);
  const editor = editorOf(crew, task.agent, recorder);
  let ending: Ending;
  let fitted = 0;
  try {
    ending = await converse(crew, task, editor, (event) => {
      if (event.type === "model") fitted = event.answer.usage.inputTokens;
    });
  } catch (error) {
    if (!isMeshError(error)) throw error;
    const kind = kindOf(error);
    const shorter = Math.floor(Math.min(fitted, task.contextTokens ?? Infinity) * SHORTER.share);
    if (kind === "tooLong" && shorter >= SHORTER.tokens) {
      task.contextTokens = shorter;
      crew.save();
      return await attempt(crew, task); // the steps so far are replayed from their records
    }
    if (!isOutOfSteps(error) && !HOPELESS.has(kind)) throw error;
    ending = { state: "failed", note: isOutOfSteps(error) ? OUT_OF_STEPS : error.message };
  }
  if (editor.uncommitted.length === 0) return ending;
  await crew.committing(() => salvage(crew, task, editor));
  return { state: "failed", note: `${ending.note} Its edits are committed as unfinished.` };
}

/** Commits an agent's uncommitted edits. Where another agent has changed the same lines, keeps both versions. */
async function salvage(
  { signal }: CrewContext,
  { title }: Task,
  editor: WorkspaceEditor,
): Promise<void> {
  const commit = { message: `Unfinished: ${title}`, signal };
  try {
    await editor.commit(commit);
  } catch (error) {
    if (!isMeshError(error, "CONFLICT")) throw error;
    await editor.news();
    for (const path of editor.uncommitted) {
      // Try to keep both sides, then the agent's own: the tool refuses "both" if one side removed the file, and any file without a
      // conflict.
      for (const keep of ["both", "mine"]) {
        await editor.call("resolve_conflict", { path, keep }).catch((refusal: unknown) => {
          if (!isMeshError(refusal, "INVALID_INPUT")) throw refusal;
        });
      }
    }
    await editor.commit(commit);
  }
}

async function converse(
  crew: CrewContext,
  task: Task,
  editor: WorkspaceEditor,
  onStep: (event: LoopEvent) => void,
): Promise<Ending> {
  const { llm, effects, signal, record } = crew;
  const { agent, title, details, files } = task;
  const editing = guarded(crew, agent, editor.tools).map((tool) => candid(crew, agent, tool));
  const write = editing.find(({ name }) => name === "write_file")!;
  const tools = [...editing, ...commandTools(crew, agent, editor, write)];
  const live: LiveContext = {
    ...editor,
    news: async (step) => [
      ...(crew.coordinated || step.step === 1 ? await editor.news(step) : []),
      ...(step.step === STEPS + 1 ? [LAST_CALL] : []),
    ],
  };
  const options = {
    effects,
    signal,
    live,
    maxSteps: STEPS + LAST_STEPS,
    toolTimeout: MAX_TIMER_MS,
    partial: true,
    onStep,
    ...(task.contextTokens && { summary: { maxTokens: task.contextTokens } }),
  };
  const red = record
    .before!.filter(({ status }) => status !== "passed")
    .map(({ command }) => command);
  let prompt = paragraphs(
    briefing(crew),
    red.length > 0 && `This failed before the crew began: ${red.join("; ")}`,
    `Your task: ${title}\n${details}`,
    files.length > 0 && `Begin with: ${files.join(", ")}`,
  );
  let messages: readonly Message[] = [];
  for (let reminded = 0; ; reminded++) {
    const name = agent + "-again".repeat(reminded);
    const ask = { system: SYSTEM, messages, prompt, tools: inOrder(tools) };
    const answer = await llm.run(agent, ask, { ...options, name });
    const lack = lackOf(answer, editor.uncommitted);
    if (/^(?:(?!$)\W)*unfinished\W*:/im.test(answer.text))
      return { state: "failed", note: cut(answer.text, 500) };
    if (answer.steps > STEPS && (lack || !/^\W*(?:done|no change)\b/i.test(answer.text)))
      return { state: "failed", note: cut(`${OUT_OF_STEPS} ${answer.text}`.trim(), 500) };
    if (lack === undefined) return { state: "done", note: cut(answer.text, 500) };
    if (reminded === REMINDERS)
      return { state: "failed", note: cut(`${lack.note} ${answer.text}`.trim(), 500) };
    messages = answer.messages;
    prompt = lack.reminder;
  }
}

/** Explains why an agent that has stopped is not done: a reminder for the agent, and a note for the report. */
function lackOf(
  { text, finishReason, messages }: LoopAnswer,
  uncommitted: readonly string[],
): { reminder: string; note: string } | undefined {
  if (finishReason === "length")
    return {
      reminder: "Your answer was too long, and none of its calls was made. Go on in smaller edits.",
      note: "Its answers were cut off: allow more --max-tokens.",
    };
  if (uncommitted.length > 0)
    return {
      reminder: `Your edits of ${uncommitted.join(", ")} are lost unless you call commit.`,
      note: `It did not commit its edits of ${uncommitted.join(", ")}.`,
    };
  const hasCommitted = messages
    .flatMap((message) => (message.role === "tool" ? message.results : []))
    .some(({ name, output }) => name === "commit" && String(output).startsWith("Committed"));
  if (hasCommitted || /^(?:(?!$)\W)*no change/im.test(text)) return undefined;
  return {
    reminder: `You have changed no file: only calls of tools do that. Make them now. ${NO_CHANGE}`,
    note: "It changed no file. Can this model call tools?",
  };
}

function editorOf(crew: CrewContext, agent: string, recorder: ConflictRecorder): WorkspaceEditor {
  const { record, coordinated, commands } = crew;
  const test =
    (only: "all" | "green before") => async (tree: WorkspaceTree, signal: AbortSignal) => {
      const results = await crew.test(agent, tree, signal);
      const counted = only === "all" ? results : brokenBy(record, results);
      return {
        passed: counted.every(({ status }) => status === "passed"),
        text: resultsInWords(results),
      };
    };
  const semantic = modelMerge(crew.llm, agent, {
    call: { signal: crew.signal },
    onProof: (proof) => recorder.proof(proof),
    // Test a merge only with commands that passed before the crew began. The others prove nothing about it.
    ...(record.before!.some(({ status }) => status === "passed") && { test: test("green before") }),
  });
  const repo = crew.workspace(agent, {
    semantic,
    resolve: coordinated ? { strategy: "merge", otherwise: "semantic" } : "lastWriterWins",
  });
  return workspaceEditor(repo, {
    checkReads: coordinated,
    onEvent: (event) => recorder.see(event),
    ...(commands.length > 0 && { test: test("all") }),
  });
}
