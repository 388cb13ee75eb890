import { agent, topic } from "@plexus/core";
import { connect, shutdownSignal, type TaskContext } from "@plexus/mesh";
import { END, START, StateGraph, hostGraph } from "@plexus/workflow";
import { z } from "zod";

/*
 * Hosts one handler as a task, a listener and a node. It prints each effect that begins, with its idempotency key, and how it ends.
 * Arguments: what it calls itself, and the form of its effects. The host "old" never ends the charge of bob.
 */

const [by, form] = process.argv.slice(2) as [string, string];

async function bill(kind: string, context: Pick<TaskContext, "effect">): Promise<void> {
  const run = (what: string) => async (key: string) => {
    console.log(`${kind} began ${what} ${key}`);
    if (by === "old" && what === "bob") await shutdownSignal();
    return `${what} by ${by}`;
  };
  const charge = (who: string) => {
    if (form === "keys" || (form.startsWith("key for") && form.includes(who)))
      return context.effect(["charge", who], run(who));
    if (form === "steps" || form.startsWith("key for")) return context.effect("step", run(who));
    if (form === "one input") return context.effect("charge", run(who), { input: 1 });
    return context.effect("charge", run(who), form === "inputs" ? { input: who } : {});
  };
  try {
    const results = [await context.effect(form === "keys" ? ["ask"] : "ask", run("ask"))];
    for (const who of ["ada", "abe", "bob", "cy"]) results.push(await charge(who));
    console.log(`${kind} ended ${results.join(", ")}`);
  } catch (error) {
    console.log(`${kind} ended ${String(error)}`);
    throw error;
  }
}

const Days = topic("days", { schema: z.null(), durable: true });
const durable = { ackWait: "2s" } as const;
const Cashier = agent("cashier", {
  capabilities: {
    task: { input: z.null(), output: z.void(), durable },
    listener: { on: Days, durable },
  },
});
const graph = new StateGraph({}, { name: "billing" })
  .addNode("bill", (_, context) => bill("node", context).then(() => ({})))
  .addEdge(START, "bill")
  .addEdge("bill", END)
  .compile();

await using mesh = await connect({ http: false });
await hostGraph(mesh, graph);
await mesh.host(Cashier, {
  task: (_, context) => bill("task", context),
  listener: (_, context) => bill("listener", context),
});
if (by === "old") {
  await mesh.submit(Cashier, "task", null);
  await mesh.publish(Days, null);
}
console.log("ready");
await shutdownSignal();
