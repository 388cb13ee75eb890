import { fromWireError, MeshError, sleep } from "@plexus/core";
import type { CompiledGraph } from "@plexus/workflow";
import { OrderAnswer } from "./contracts.ts";

const LOOK_EVERY_MS = 500;

/** Waits for the end of a large order's run, wherever it is answered. Rejects if the run fails or is canceled. */
export async function outcomeOf(
  runs: Pick<CompiledGraph, "getState">,
  order: string,
  signal: AbortSignal,
): Promise<OrderAnswer> {
  for (;;) {
    await sleep(LOOK_EVERY_MS, signal);
    const { status, values, error } = await runs.getState(order);
    if (values["answer"] !== undefined) return OrderAnswer.parse(values["answer"]);
    if (status === "canceled")
      throw new MeshError("CANCELED", `The run of order ${order} is canceled.`);
    if (status === "failed" && error) throw fromWireError(error);
  }
}
