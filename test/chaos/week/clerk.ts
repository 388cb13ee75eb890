import type { StubBehaviour, StubRequest } from "@plexus/testing";

/** A rule in place of a model: it looks an order up, refunds it, and never tries a call again. */
export class Clerk {
  /** The orders that the prompt for an order has named. */
  readonly remembered = new Map<string, string[]>();
  /** The order and the step of each answered request. */
  readonly answered: string[] = [];
  refused = 0;
  isDown = false;
  /** The delay of the next answer. */
  slowMs = 0;

  answer({ messages }: StubRequest): StubBehaviour {
    if (this.isDown) {
      this.refused++;
      return { kind: "status", status: 503 };
    }
    const prompt = messages.find(({ role }) => role === "user")!.text;
    const orders = [...prompt.matchAll(/Refund (\d+)/g)].map(([, one]) => one!);
    const order = orders.at(-1)!;
    const results = messages.filter(({ role }) => role === "tool").map(({ text }) => text);
    this.remembered.set(order, orders);
    this.answered.push(`${order} ${results.length}`);
    const reply = { kind: "reply", latencyMs: this.slowMs } as const;
    this.slowMs = 0;
    const last = results.at(-1);
    if (last !== undefined && last !== "found") return { ...reply, text: `${order}: ${last}` };
    return { ...reply, toolCalls: [{ name: last ? "refund" : "lookup", input: { order } }] };
  }
}
