import type { Mesh, Question, RequestStep } from "@plexus/mesh";
import { verdict, words, type Findings } from "./findings.ts";
import type { RunPlace } from "./subject.ts";

/** Adds the questions that a task has asked people. */
export async function ofQuestions(
  mesh: Mesh,
  task: string,
  step: RequestStep | undefined,
  found: Findings,
): Promise<void> {
  const filter = { task, shards: await step?.shards?.(), state: "all", brief: true } as const;
  const { questions, unread = [] } = await mesh.questions.list(filter);
  for (const why of unread) found.missing.add(`Some questions cannot be read: ${why}`);
  add(
    questions.filter(({ graph }) => !graph),
    found,
  );
}

/** Adds to an explanation the questions of a run that ended unanswered. Answered questions come from the run's own record. */
export async function ofUnanswered(
  mesh: Mesh,
  { graph, thread, run }: RunPlace,
  found: Findings,
): Promise<void> {
  const { questions } = await mesh.questions.list({ graph, thread, state: "closed" });
  add(
    questions.filter(
      (one) => one.run === run && one.state !== "answered" && one.answer === undefined,
    ),
    found,
  );
}

function add(questions: readonly Question[], found: Findings): void {
  let tools = 0;
  for (const one of questions.toReversed()) {
    const { text, tone } = describeOutcome(one);
    const value = { question: one.value, answer: one.answer };
    const fact = {
      text: `${text} The question: ${words(one.text)}`,
      tone,
      at: one.closedAt ?? one.askedAt,
      value,
    };
    found.add(
      "approvals",
      fact,
      one.kind === "tool" && one.answer !== undefined ? tools++ : one.id,
    );
  }
}

/** Describes the outcome of a question in words. */
export function describeOutcome({
  state,
  by,
  answer,
}: Pick<Question, "state" | "answer"> & { readonly by?: string | undefined }): ReturnType<
  typeof verdict
> {
  if (state === "answered") return verdict(by ?? "A person", answer);
  if (state === "open") return { text: "It waits for a person's answer.", tone: "warn" };
  if (state === "withdrawn")
    return { text: by ? `${by} withdrew a question.` : "A question was withdrawn." };
  const instead = answer === undefined ? "" : `, so ${words(answer)} was taken`;
  const how = by ? `${by} made a question expire` : "No person answered in time";
  return { text: `${how}${instead}.`, tone: "warn" };
}
