import { agent, topic } from "@plexus/core";
import { connect, type Logger, type Mesh } from "@plexus/mesh";
import { z } from "zod";
import type { Place } from "../contenders/contender.ts";
import { serve } from "../serve.ts";

const Claims = topic("claims.{customer}", {
  schema: z.object({ customer: z.string(), needsApproval: z.boolean() }),
  durable: true,
});
const Desk = agent("desk", { capabilities: { settle: { on: Claims } } });

const counts = { drafted: 0, payouts: 0, paid: 0, plain: 0, warnings: 0 };
const paid = new Set<string>();
const ids: string[] = [];
let mesh: Mesh;
let hosted: Awaited<ReturnType<typeof host>>;

const quiet = (): void => undefined;
const warn = (_: unknown, text?: string): void => {
  if (counts.warnings++ < 10) console.error(text);
};
const log: Logger = { debug: quiet, info: quiet, warn, error: warn, child: () => log };

function host() {
  return mesh.host(Desk, {
    async settle({ customer, needsApproval }, context) {
      if (!needsApproval) {
        counts.plain++;
        return;
      }
      await context.effect(["draft"], () => ++counts.drafted);
      await mesh.questions.ask(`Pay ${customer}?`, { key: context.id, schema: z.boolean() });
      counts.payouts++; // outside an effect, so that no record hides a second execution
      counts.paid = paid.add(customer).size;
    },
  });
}

/** The same role is the host in one process, and the customers and the staff in another. */
const approver = {
  async connect({ servers, namespace }: Place) {
    mesh = await connect({ servers, mesh: namespace, http: false, log });
  },

  async host() {
    hosted = await host();
    return process.pid;
  },

  /** Starts a second instance, and returns how long the drain of the first takes, in ms. */
  async deploy() {
    const old = hosted;
    hosted = await host();
    const beganMs = performance.now();
    await old.drain();
    return performance.now() - beganMs;
  },

  async counts() {
    return counts;
  },

  async claim(from: number, count: number, needsApproval: boolean) {
    const claims = Array.from({ length: count }, (_, n) => `c${from + n}`);
    await Promise.all(claims.map((customer) => mesh.publish(Claims, { customer, needsApproval })));
  },

  async listOpen() {
    const { questions } = await mesh.questions.list({ limit: 1_000_000 });
    ids.splice(0, ids.length, ...questions.map(({ id }) => id));
    return ids.length;
  },

  /** Approves the newest of the listed questions. */
  async approve(count: number) {
    await Promise.all(ids.splice(0, count).map((id) => mesh.questions.answer(id, true)));
  },
};

export type Approver = typeof approver;
serve(approver);
