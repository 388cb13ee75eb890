import { agent, entity, journal, topic } from "@plexus/core";
import type { Mesh, TaskContext } from "@plexus/mesh";
import { END, START, StateGraph, hostGraph } from "@plexus/workflow";
import { z } from "zod";

export const Job = z.object({
  id: z.string(),
  /** Jobs with the same key run in their order. */
  key: z.string(),
  shape: z.enum(["once", "input", "repeated", "nested", "parallel", "caught", "late"]),
  items: z.array(z.string()),
  /** The hosts whose code gives the effects keys. The others use strings. */
  keysAt: z.array(z.string()),
});
export type Job = z.infer<typeof Job>;

/** What the bank learns of a request. The steps `start` and `end` are no effects. */
export interface Request {
  readonly job: string;
  readonly step: string;
  readonly by: string;
  readonly key?: string;
  readonly receipts?: readonly string[];
}

const durable = { ackWait: "2s" } as const;
const keyOf = (job: Job) => job.key;
export const Jobs = topic("jobs", { schema: Job, durable: true, key: keyOf });
export const Groups = topic("groups", { schema: Job, durable: true, key: keyOf });
export const Notices = topic("notices", { schema: Job, durable: { partitions: 1 }, key: keyOf });
export const Book = journal("book", { events: { due: Job } });
export const Collector = agent("collector", {
  capabilities: {
    task: { input: Job, output: z.void(), durable },
    listener: { on: Jobs, durable },
    group: { on: { topic: Groups, gather: { events: 10 } }, durable },
  },
});
export const Debtor = entity("debtor", {
  state: z.null(),
  initial: null,
  events: {},
  fold: {},
  partitions: 1,
  commands: { collect: { input: Job, output: z.void() } },
});

/** Hosts one handler as every kind of work. Each of its effects is a request to the bank. */
export async function hostCollector(mesh: Mesh, by: string, bank: string): Promise<void> {
  async function collect(job: Job, context: Pick<TaskContext, "effect">): Promise<void> {
    const tell = async (request: Omit<Request, "job" | "by">): Promise<string> => {
      const body = JSON.stringify({ ...request, job: job.id, by });
      const response = await fetch(bank, { method: "POST", body });
      if (!response.ok) throw new Error("The bank refuses.");
      return response.text();
    };
    const hasKeys = job.keysAt.includes(by);
    const effect = (name: string, run = (key: string) => tell({ step: name, key })) =>
      context.effect(hasKeys ? [name] : name, run);
    const charge = (item: string) => {
      const run = (key: string) => tell({ step: item, key });
      if (hasKeys) return context.effect([by === "renamed" ? "pay" : "charge", item], run);
      return context.effect("charge", run, job.shape === "input" ? { input: item } : {});
    };

    await tell({ step: "start" });
    const receipts = [await effect("open")];
    if (job.shape === "late") await effect("refused").catch(() => undefined);
    if (job.shape === "nested")
      receipts.push(await effect("outer", () => effect("first").then(() => effect("inner"))));
    else if (job.shape === "parallel") receipts.push(...(await Promise.all(job.items.map(charge))));
    else
      for (const item of job.items)
        try {
          receipts.push(await charge(item));
        } catch (error) {
          if (item !== "refused") throw error;
        }
    receipts.push(await effect("close"));
    await tell({ step: "end", receipts });
  }

  const graph = new StateGraph({ job: Job }, { name: "dunning" })
    .addNode("collect", ({ job }, context) => collect(job, context).then(() => ({})))
    .addEdge(START, "collect")
    .addEdge("collect", END)
    .compile();
  await Promise.all([
    mesh.host(Collector, {
      task: collect,
      listener: collect,
      group: ([first], context) => collect(first!, context),
    }),
    mesh.host(Debtor, { collect }),
    mesh.subscribe(Notices, collect, { name: "remind", ackWait: "2s" }),
    mesh.journal(Book).follow(({ data }, context) => collect(data, context), { name: "audit" }),
    hostGraph(mesh, graph),
  ]);
}
