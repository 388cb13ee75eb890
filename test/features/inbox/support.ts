import type { Mesh, Question, QuestionFilter } from "@plexus/mesh";
import { END, START, StateGraph, reduced, remoteGraph } from "@plexus/workflow";
import { vi } from "vitest";
import { z } from "zod";

/** Asks twice in one node, behind a reducer that no reader has. */
export function refundGraph(options: { forgettable?: boolean } = {}) {
  const total = reduced(z.number(), { initial: () => 0, reducer: (a: number, b: number) => a + b });
  return new StateGraph(
    { total, approved: z.boolean(), paid: z.number() },
    { name: "refund", ...options },
  )
    .addNode("ask", (state, ctx) => {
      if (state.total === 0) return {};
      const approved = ctx.interrupt(`Refund $${state.total}?`, z.boolean());
      const amount = z.number().refine((paid) => paid <= state.total, "more than was asked for");
      return { approved, paid: approved ? ctx.interrupt("How much?", amount) : 0 };
    })
    .addEdge(START, "ask")
    .addEdge("ask", END)
    .compile();
}

export const refund = refundGraph();

/** The newest open question, once there is one. */
export function nextQuestion(mesh: Mesh, filter: QuestionFilter = {}): Promise<Question> {
  return vi.waitUntil(async () => (await mesh.questions.list(filter)).questions[0], 20_000);
}

/** Begins a run, and returns its question. */
export async function askRefund(mesh: Mesh, thread: string, total = 40): Promise<Question> {
  await remoteGraph(mesh, refund).invoke({ total }, { thread });
  return nextQuestion(mesh, { thread });
}

/** Each person answers at the same moment, on a connection of their own. */
export async function race(people: readonly Mesh[], id: string, answer: unknown) {
  await Promise.all(people.map((one) => one.questions.get(id)));
  const ends = await Promise.allSettled(people.map((one) => one.questions.answer(id, answer)));
  return {
    winners: people.filter((_, at) => ends[at]!.status === "fulfilled").map(({ name }) => name),
    told: ends.flatMap((one) => (one.status === "rejected" ? (one.reason as unknown) : [])),
  };
}
