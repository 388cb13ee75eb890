import type { Mesh, Question } from "@plexus/mesh";
import { verdict, words, type Findings } from "./findings.ts";

/** Adds what a task has asked people. The questions of a run are in its own record. */
export async function ofQuestions(mesh: Mesh, task: string, found: Findings): Promise<void> {
  const { questions: all, unread = [] } = await mesh.questions.list({ task, state: "all" });
  for (const why of unread) found.missing.add(`Some questions cannot be read: ${why}`);
  let tools = 0;
  for (const one of all.filter(({ graph }) => !graph).toReversed()) {
    const { text, tone } = fateOf(one);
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
      one.kind === "tool" && one.state === "answered" ? tools++ : one.id,
    );
  }
}

function fateOf({ state, by = "A person", answer }: Question): ReturnType<typeof verdict> {
  if (state === "answered") return verdict(by, answer);
  if (state === "open") return { text: "It waits for a person's answer.", tone: "warn" };
  if (state === "withdrawn") return { text: "A question was withdrawn." };
  const instead = answer === undefined ? "" : `, so ${words(answer)} was taken`;
  return { text: `No person answered in time${instead}.`, tone: "warn" };
}
