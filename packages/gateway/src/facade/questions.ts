import { hash } from "node:crypto";
import { MeshError, fromJson, isMeshError, toJson } from "@plexus/core";
import type { TaskStatus } from "@plexus/mesh";
import { Command, remoteGraph, taskThread } from "@plexus/workflow";
import type { Authorizer } from "./authorizer.ts";
import { CallerInbox, personOf } from "./inbox.ts";

/** A question that a task asks a person. */
export interface Question {
  readonly id: string;
  readonly text: string;
  /** The question's value, as the workflow passed it. */
  readonly value: unknown;
  /** The JSON Schema of the answer. `{}` accepts anything. */
  readonly schema: unknown;
  /** Why the last answer was rejected. */
  readonly problem?: string | undefined;
}

interface OpenQuestion {
  readonly question: Question;
  readonly interrupt: string;
  /** The run's key of a question that is meant for the caller. */
  readonly key: string | undefined;
}

const MARK = 8;
const ANSWER_WAIT_MS = 2_000;

/** Extracts the graph's name from the message of a waiting `graphTask`, which ends with it. */
function graphIn({ id, waitsFor, asked }: TaskStatus): string | undefined {
  const hint = new RegExp(`^.*plexus workflow (?:resume|show) ([\\w-]+) ${taskThread(id)}`, "s");
  return hint.exec((asked ?? waitsFor)?.message ?? "")?.[1];
}

/**
 * The open questions of a task's workflow that its caller may answer: those meant for the caller,
 * and all if it may answer them in the inbox. Undefined if the task is not waiting for a workflow.
 */
export async function questionsOf(
  authorizer: Authorizer,
  status: TaskStatus,
): Promise<{ own: OpenQuestion[]; waits: boolean } | undefined> {
  const graph = graphIn(status);
  if (graph === undefined) return undefined;
  const remote = remoteGraph(authorizer.shared.mesh, graph);
  const { interrupts, answerSchemas, callerQuestions } = await remote.getState(
    taskThread(status.id),
  );
  const isStaff = new CallerInbox(authorizer).mayAnswer(graph);
  const meant = interrupts.filter(({ id }) => isStaff || callerQuestions?.[id] !== undefined);
  const own = meant.map(({ id, value: asked, problem }) => {
    const value = toJson(asked) ?? null;
    const text = typeof value === "string" ? value : JSON.stringify(value);
    const question = {
      // Add a hash of the text: successive questions of one node share an id, and a resent answer must not go to the next question.
      id: `${id}-${hash("sha256", text).slice(0, MARK)}`,
      text,
      value,
      schema: answerSchemas?.[id] ?? {},
      problem,
    };
    return { question, interrupt: id, key: callerQuestions?.[id] };
  });
  return { own, waits: interrupts.length > 0 };
}

/** Answers a task's question. Rejects with `CONFLICT` if it is not open, or `INVALID_INPUT` if the workflow rejects the answer. */
export async function answerQuestion(
  authorizer: Authorizer,
  status: TaskStatus,
  answer: unknown,
  which: string | undefined,
): Promise<void> {
  const via = authorizer.identity.principal;
  const find = async (id?: string) =>
    (await questionsOf(authorizer, status))?.own.find(
      ({ question }) => id === undefined || question.id === id,
    );
  const open = await find(which);
  if (open === undefined) {
    throw new MeshError("CONFLICT", `Task ${status.id} does not wait for this answer from you.`, {
      retryable: false,
    });
  }
  const { question, interrupt, key } = open;
  const command = new Command({
    resume: fromJson(question.schema, answer) ?? null,
    interrupt,
  });
  const run = await remoteGraph(authorizer.shared.mesh, graphIn(status)!)
    .invoke(command, {
      thread: taskThread(status.id),
      timeout: ANSWER_WAIT_MS,
      // The host checks the key, because the node may have gone on to a question for staff.
      question: key,
      answerer: { by: personOf(via), via },
    })
    .catch(async (error: unknown) => {
      // Ignore errors after the answer was accepted, because the task reports how the run continues.
      if (
        isMeshError(error, "CONFLICT") ||
        isMeshError(error, "NO_RUN") ||
        (await find(question.id))
      )
        throw error;
    });
  const problem = run?.interrupts.find(({ id }) => id === interrupt)?.problem;
  if (problem !== undefined)
    throw new MeshError("INVALID_INPUT", `The answer is not taken: ${problem}`);
}
