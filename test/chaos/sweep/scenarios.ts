// The scenarios. Each prepares its mesh, calls `run.begin()`, and does one ordinary job.
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { MeshError, topic } from "@plexus/core";
import { forward } from "@plexus/gateway";
import { breaker, openModels } from "@plexus/llm";
import type { Mesh, TaskContext } from "@plexus/mesh";
import { startModelServer } from "@plexus/testing";
import { z } from "zod";
import { approval } from "./approval.ts";
import type { Order } from "./ledger.ts";
import type { Process, Run } from "./run.ts";
import { HOSTING, Receipts, Shop, Till, placeOrders, queued, selling } from "./shop.ts";

export interface Scenario {
  /** How many requests its service refuses in an outage. Undefined if it calls no service. */
  readonly outage?: number;
  readonly play: (run: Run, auditor: Mesh) => Promise<void>;
}

type Handler = (order: Order, context: TaskContext) => Promise<void>;

/** The service that a scenario's handlers call. */
class Service {
  readonly #run: Run;
  /** An outage that ends before any execution has failed looks like the request's own failure. */
  hasFailedWork = false;

  constructor(run: Run) {
    this.#run = run;
  }

  /** Takes a request, which is a point during an outage. */
  refuses(): boolean {
    const run = this.#run;
    if (this.hasFailedWork && run.outage > 0) void run.reach("service", "gets", "request");
    return run.outage-- > 0;
  }
}

/** Two hosts of the shop get these orders. */
async function sell(
  run: Run,
  service: Service,
  items: string[],
  handlerOf: (process: Process) => Promise<Handler>,
): Promise<void> {
  const program = async (process: Process) => {
    const handler = await handlerOf(process);
    const watched: Handler = (one, context) =>
      handler(one, context).catch((error: unknown) => {
        service.hasFailedWork = true;
        throw error;
      });
    await process.mesh.host(Shop, { sell: watched }, HOSTING);
  };
  await run.start("host", program);
  await run.start("host", program);
  const client = await run.start("client");
  run.begin();
  await placeOrders(run, client, ...items);
}

/** Events of one key ask a model in an effect, and emit. */
async function event(run: Run): Promise<void> {
  const service = new Service(run);
  const provider = run.owned.use(await startModelServer());
  provider.always(() => (service.refuses() ? { kind: "status", status: 500 } : undefined));
  await sell(run, service, ["a1", "a2"], async (process) => {
    const price = { input: 1, output: 1 };
    // The breaker stays closed, as it does for a while in a process whose earlier calls succeeded.
    const policy = { reset: "200ms", minimumCalls: 100 } as const;
    const model = { model: "stub", baseUrl: provider.url, price, breaker: policy };
    const llm = process.owned.use(await openModels({ fleet: process.mesh, model }));
    return selling(process, () => llm.generate("shop", "What does it cost?"));
  });
}

/** Events of two keys call a service whose limit and breaker the hosts share. */
async function limit(run: Run): Promise<void> {
  const service = new Service(run);
  const bank = async (): Promise<void> => {
    if (service.refuses()) throw new Error("The bank is down.", { cause: { status: 503 } });
  };
  await sell(run, service, ["a1", "b1", "a2"], async (process) => {
    const shared = { fleet: process.mesh, name: "bank", minimumCalls: 3, reset: "200ms" } as const;
    const pay = breaker(bank, { ...shared, limit: { requests: 5, per: "1s" } });
    return selling(process, process.owned.use(pay));
  });
}

interface Forwarded {
  readonly id: string;
  readonly input: Order;
  readonly url: string;
  readonly token: string;
}

/** An HTTP service beside each host runs the effect, and answers with the event to emit. */
async function forwarded(run: Run): Promise<void> {
  const service = new Service(run);
  await sell(run, service, ["a1", "a2"], async (process) => {
    const server = createServer((request, response) => {
      if (service.refuses()) {
        response.writeHead(503).end();
        return;
      }
      json(request)
        .then((work) => sellOverHttp(process, work as Forwarded))
        .then(
          (answer) => response.end(JSON.stringify(answer)),
          (error: unknown) => response.writeHead(500).end(String(error)),
        );
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    process.owned.defer(() => server.close().closeAllConnections());
    const { port } = server.address() as AddressInfo;
    return forward<void>(`http://127.0.0.1:${port}`, { emits: [Receipts] });
  });
}

async function sellOverHttp(process: Process, { id, input, url, token }: Forwarded) {
  const post = async (step: string, body: object) => {
    const response = await fetch(`${url}/effects/${step}`, {
      method: "POST",
      headers: { authorization: `Bearer ${token}` },
      body: JSON.stringify({ key: "pay", ...body }),
    });
    if (!response.ok) throw new Error(await response.text());
    return (await response.json()) as { idempotencyKey?: string; result?: string };
  };
  process.ledger.began(input, id);
  let effect = await post("start", {});
  if (effect.idempotencyKey !== undefined)
    effect = await post("finish", {
      result: process.ledger.ran(input.item, effect.idempotencyKey),
    });
  process.ledger.recorded(input.item, effect.result);
  process.ledger.handled(input.item);
  return { emit: [{ topic: "receipts", value: input.item }] };
}

/** A task fails for good after its effect, and an operator retries it once the cause is mended. */
async function retry(run: Run, auditor: Mesh): Promise<void> {
  let isMended = false;
  await run.start("host", (process) => {
    const handler: Handler = async (one, context) => {
      await selling(process)(one, context);
      if (!isMended) throw new MeshError("INVALID_INPUT", "The till has no paper.");
    };
    return process.mesh.host(Till, { sell: handler }, HOSTING);
  });
  const one = { customer: "a", item: "a1" };
  run.ledger.accepted(one);
  const task = await auditor.submit(Till, "sell", one);
  await task.result().catch(() => undefined);
  await run.until("the task to leave its queue", async () => (await queued(run)).length === 0);
  const operator = await run.start("operator");
  isMended = true;
  const first = operator.current;
  const command = (mesh: Mesh) => mesh.tasks.deadLetters.retry(task.id);
  run.begin();
  await run.command(operator, command);
  if (operator.current === first) return;
  // A retry that is killed at its end leaves the letter listed, until a retry finds the task done.
  await task.result({ timeout: "2m" });
  await run.command(operator, command);
}

const Notes = topic("notes", { schema: z.string(), durable: true });
const host = (process: Process) => process.mesh.host(Shop, { sell: selling(process) }, HOSTING);

/** Each event finds the listener idle, so its task is stored after its entry, and not in a batch. */
async function lone(run: Run): Promise<void> {
  await run.start("host", host);
  await run.start("host", host);
  const client = await run.start("client");
  const order = async (item: string) => {
    await placeOrders(run, client, item);
    await run.until("a receipt", () => run.ledger.open.length === 0);
  };
  await order("b1"); // a dispatcher that has just begun uses a batch
  run.begin();
  await order("a1");
  await order("a2");
}

/** An operator prunes all topics. Nobody needs the notes, but the shop has yet to see its orders. */
async function prune(run: Run, auditor: Mesh): Promise<void> {
  const first = await run.start("host", host);
  await (await first.current).mesh.close();
  const operator = await run.start("operator");
  await placeOrders(run, operator, "a1", "a2");
  await auditor.publish(Notes, "old");
  run.begin();
  await run.command(operator, async (mesh) => {
    const { places } = await mesh.prune({ topics: { "*": "0s", receipts: "forever" } });
    const problem = places.find((one) => one.problem && !one.name.includes("orders"))?.problem;
    if (problem) throw new MeshError("TIMEOUT", problem);
  });
  await run.end();
  await run.until("the list of topics", async () => {
    const topics = await auditor.topics.list().catch(() => []);
    const notes = topics.find((one) => one.topic === "notes");
    if (notes?.events) run.ledger.problems.push("the prune has kept the notes without a word");
    return notes !== undefined;
  });
  await run.start("host", host);
}

export const SCENARIOS = {
  event: { outage: 16, play: event },
  lone: { play: lone },
  approval: { play: approval },
  retry: { play: retry },
  prune: { play: prune },
  limit: { outage: 6, play: limit },
  forward: { outage: 3, play: forwarded },
} satisfies Record<string, Scenario>;

export type ScenarioName = keyof typeof SCENARIOS;
export const SCENARIO_NAMES = Object.keys(SCENARIOS) as ScenarioName[];
