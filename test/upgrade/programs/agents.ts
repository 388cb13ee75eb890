// Runs on both releases and on today's build. `by` is what a host calls itself in its answers.
import { MeshError } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { Account, Desk } from "./contracts.ts";

export async function hostDesk(mesh: Mesh, by: string): Promise<void> {
  await mesh.host(Desk, {
    price: () => ({ by }),
    count: async function* (upTo) {
      for (let n = 1; n <= upTo; n++) yield n;
      return by;
    },
    settle: async (order, context) => {
      const receipt = await context.effect("receipt", () => `receipt ${order.id}`);
      if (order.id === "flaky" && context.attempt === 1) {
        throw new MeshError("AGENT_FAILED", "The line went dead.", { retryable: true });
      }
      return { by, receipt, day: order.placed };
    },
    refuse: (why) => {
      throw new Error(why);
    },
  });
}

export async function hostAccount(mesh: Mesh): Promise<void> {
  await mesh.host(Account, {
    move: (cents, context) => {
      context.emit("moved", { cents });
      return context.state.cents;
    },
    read: (_, context) => context.state.cents,
  });
}
