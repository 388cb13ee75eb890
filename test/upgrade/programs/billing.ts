import { agent } from "@plexus/core";
import { shutdownSignal, type Mesh } from "@plexus/mesh";
import { END, START, StateGraph, hostGraph } from "@plexus/workflow";
import { z } from "zod";

const customers = ["ada", "bob"];

/**
 * Hosts a graph and a task with parallel effects.
 * @param ways "hangs" if a charge is never to end; "numbered" for the first release, in which a name could be used only once
 */
export async function hostBilling(mesh: Mesh, by: string, ways: readonly string[]): Promise<void> {
  /** Tells which process has run an effect, and under which key. */
  const receipt = (key: string): string => `${key.slice(key.lastIndexOf(":") + 1)} by ${by}`;

  const nth = (name: string, use: number): string =>
    use > 1 && ways.includes("numbered") ? `${name}#${use}` : name;

  const graph = new StateGraph({ done: z.array(z.string()) }, { name: "billing" })
    .addNode("bill", async (_, context) => {
      const mail = (use: number) => context.effect(nth("mail", use), receipt);
      const mails = [await mail(1), await mail(2)];
      const bills = await Promise.all(
        customers.map(async (who) => {
          const card = await context.effect(`look up ${who}`, receipt);
          if (!context.interrupt(`Charge ${who}?`, z.boolean())) return [card];
          return [card, await context.effect(`charge ${who}`, receipt)];
        }),
      );
      return { done: [...mails, ...bills.flat(), await mail(3)] };
    })
    .addEdge(START, "bill")
    .addEdge("bill", END)
    .compile();

  const bill = {
    input: z.void(),
    output: z.array(z.string()),
    durable: { ackWait: "1s" },
  } as const;

  await hostGraph(mesh, graph);
  await mesh.host(agent("till", { capabilities: { bill } }), {
    async bill(_, context) {
      const bills = await Promise.all(
        customers.map(async (who, i) => {
          const card = await context.effect(nth("look up", i + 1), receipt);
          const charged = await context.effect(`charge ${who}`, async (key) => {
            if (who === "bob" && ways.includes("hangs")) await shutdownSignal();
            return receipt(key);
          });
          return [card, charged];
        }),
      );
      return bills.flat();
    },
  });
}
