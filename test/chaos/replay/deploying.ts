import { z } from "zod";
import { isMeshError } from "@plexus/core";
import {
  Command,
  END,
  MemoryCheckpointer,
  START,
  StateGraph,
  type NodeContext,
} from "@plexus/workflow";

export const sleep = <T = void>(ms: number, value?: T) =>
  new Promise<T>((resolve) => void setTimeout(() => resolve(value as T), ms));

/** Runs a node up to a question at its end, and then its next version. Returns the warnings. */
export async function deploying(
  node: (context: NodeContext, isNew: boolean, crash: () => void) => Promise<unknown>,
) {
  const warnings: string[] = [];
  let executions = 0;
  const thread = "t";
  const checkpointer = new MemoryCheckpointer();
  const graph = new StateGraph({ done: z.boolean() })
    .addNode(
      "bill",
      async (_, context) => {
        await node(context, executions++ > 0, () => checkpointer.revoke(thread));
        return { done: context.interrupt("Done?", z.boolean()) };
      },
      { retry: { attempts: 2, first: 0, max: 0 } },
    )
    .addEdge(START, "bill")
    .addEdge("bill", END)
    .compile({
      checkpointer,
      log: {
        warn: (...parts: unknown[]) =>
          void warnings.push(parts.find((part) => typeof part === "string")!),
      },
    });
  await graph
    .invoke({}, { thread })
    .catch((error: Error) =>
      isMeshError(error, "FENCED") ? graph.invoke(null, { thread }) : Promise.reject(error),
    );
  while ((await graph.getState(thread)).interrupts.length > 0)
    await graph.invoke(new Command({ resume: true }), { thread });
  return warnings;
}
