import { isMeshError } from "@plexus/core";
import {
  append,
  Command,
  type CompiledGraph,
  type CompileOptions,
  END,
  MemoryCheckpointer,
  Send,
  START,
  StateGraph,
  type StateSnapshot,
} from "@plexus/workflow";
import * as z from "zod";
import { LARGE_ORDER, OrderAnswer } from "./contracts.ts";
import { outcomeOf } from "./order-outcome.ts";
import { Order } from "../strategies/decision.ts";
import {
  Analyst,
  Approval,
  ApprovalRequest,
  isVotedDown,
  Opinion,
  opinionOf,
  Review,
} from "../books/large-order.ts";
import { reviewedProposal, approvalQuestion, grounds } from "../books/order-story.ts";

/** Why a large order is refused. */
type Refusal = "voted-down" | "not-approved";

/** The actions that decide and finish a large order. Each must be idempotent by the order's id. */
export interface Endings {
  /** Runs the vote as a mesh decision. By default the opinions are counted locally, without a proof. */
  votedDown?(order: Order, opinions: readonly Opinion[], signal: AbortSignal): Promise<boolean>;
  execute(order: Order, signal: AbortSignal): Promise<OrderAnswer>;
  refuse(order: Order, reason: Refusal, signal: AbortSignal): Promise<OrderAnswer>;
}

const Case = z.object({ order: Order, review: Review });

/** A large order and why it is reviewed. */
export type LargeOrder = z.infer<typeof Case>;
type LargeOrderGraph = CompiledGraph<LargeOrder, { answer: OrderAnswer }>;

/** A client of the graph, which may run locally or be hosted on a mesh. */
type Runs = Pick<LargeOrderGraph, "invoke" | "getState">;

/** Builds the workflow of a large order: parallel analyst opinions, a vote, human approval if needed, then execution or refusal. */
export function largeOrderGraph(
  endings: Endings,
  options: CompileOptions = { checkpointer: new MemoryCheckpointer() },
): LargeOrderGraph {
  return new StateGraph(
    {
      order: Order,
      review: Review,
      opinions: append(Opinion),
      approval: Approval,
      answer: OrderAnswer,
    },
    {
      name: LARGE_ORDER,
      version: "1.0.0",
      input: Case,
      output: z.object({ answer: OrderAnswer }),
    },
  )
    .addNode("analyse", ({ analyst, review }) => ({ opinions: [opinionOf(analyst, review)] }), {
      input: z.object({ analyst: Analyst, review: Review }),
      writes: ["opinions"],
    })
    .addNode(
      "vote",
      async ({ order, opinions, review }, ctx) => {
        await ctx.effect(["why"], () => reviewedProposal(order, review));
        const ballots = opinions.map((one) => ({
          analyst: one.analyst,
          vote: one.vote,
          why: grounds(one, review),
        }));
        const down = await endings.votedDown?.(order, ballots, ctx.signal);
        if (down ?? isVotedDown(opinions)) return new Command({ goto: "refuse" });
        return new Command({ goto: review.approval ? "approve" : "execute" });
      },
      { ends: ["approve", "execute", "refuse"] },
    )
    .addNode(
      "approve",
      ({ order, review, opinions }, ctx) => {
        const { id, strategy, symbol } = order;
        const { notionalCents } = review;
        const request: ApprovalRequest = { order: id, strategy, symbol, notionalCents, opinions };
        const approval = ctx.interrupt(
          { question: approvalQuestion(order, review), ...request },
          Approval,
          { key: ["approve"] },
        );
        return new Command({
          update: { approval },
          goto: approval.approved ? "execute" : "refuse",
        });
      },
      { ends: ["execute", "refuse"], writes: ["approval"] },
    )
    .addNode(
      "execute",
      async ({ order }, { signal }) => ({ answer: await endings.execute(order, signal) }),
      { writes: ["answer"] },
    )
    .addNode(
      "refuse",
      async ({ order, approval }, { signal }) => ({
        answer: await endings.refuse(order, approval ? "not-approved" : "voted-down", signal),
      }),
      { writes: ["answer"] },
    )
    .addConditionalEdges(
      START,
      ({ review }) => Analyst.options.map((analyst) => new Send("analyse", { analyst, review })),
      ["analyse"],
    )
    .addEdge("analyse", "vote")
    .addEdge("execute", END)
    .addEdge("refuse", END)
    .compile(options);
}

/**
 * Runs an order through its graph. An abandoned or failed run is resumed, and a finished run returns its recorded answer.
 * `ask` obtains a human's answer. If `ask` rejects because its signal aborted, the run stays paused.
 */
export async function seeThrough(
  graph: Runs,
  large: LargeOrder,
  ask: (request: ApprovalRequest, moot: AbortSignal) => Promise<Approval>,
): Promise<OrderAnswer> {
  const thread = large.order.id;
  const before = await stateOf(graph, thread);
  // The invocation ids are idempotency keys, so a second process with the same order does not start or resume the run twice.
  let result =
    before?.status === "failed"
      ? await graph.invoke(null, { thread })
      : await graph.invoke(large, { thread, id: thread });
  for (let asked = 1; ; asked++) {
    const [question] = result.interrupts;
    if (question === undefined) return result.output.answer;
    // The loop asks again if the run does not accept the answer.
    const moot = new AbortController();
    const resume = await Promise.race([
      ask(ApprovalRequest.parse(question.value), moot.signal),
      outcomeOf(graph, thread, moot.signal),
    ]).finally(() => moot.abort());
    if ("status" in resume) return resume; // a person has answered the run itself, in the console or the inbox
    result = await graph.invoke(new Command({ resume }), { thread, id: `${thread}/${asked}` });
  }
}

async function stateOf(graph: Runs, thread: string): Promise<StateSnapshot | undefined> {
  try {
    return await graph.getState(thread);
  } catch (error) {
    if (isMeshError(error, "NO_RUN")) return undefined;
    throw error;
  }
}
