import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { explain } from "@plexus/gateway/why";
import { connect, type Mesh } from "@plexus/mesh";
import { seededRandom, spawnNode, startModelServer } from "@plexus/testing";
import { startLlama } from "../../interop/llama/server.ts";
import { freePort } from "../../support/free-port.ts";
import { startPython } from "../../support/python.ts";
import { startBrokers } from "../brokers.ts";
import type { Campaign, CampaignOptions, CampaignOutcome } from "../campaign.ts";
import { Desk, Replies, Tickets } from "./contracts.ts";
import { Outside, type Ticket } from "./outside.ts";

const PATIENCE_MS = 180_000;
const FAULTS = ["python", "host", "broker", "outage"] as const;

/** A forwarded handler in real Python, with a stub or llama-server as its provider. */
export function ticketCampaign(provider: "stub" | "llama"): Campaign {
  return {
    summary: `200 tickets of 20 customers in Python, with ${provider}: kills of Python, the host and the broker, and outages`,
    run: (options) => run(provider, options),
  };
}

async function startProvider(kind: "stub" | "llama", stack: AsyncDisposableStack) {
  if (kind === "llama") return stack.use(await startLlama()).baseUrl;
  const stub = stack.use(await startModelServer({ latency: { p50: 60, p99: 400 } }));
  const toolCalls = [{ name: "refund", input: {} }];
  stub.always(({ tools }) => (tools.length > 0 ? { kind: "reply", toolCalls } : undefined));
  return stub.url;
}

async function run(kind: "stub" | "llama", { seed, scale, log }: CampaignOptions) {
  const [total, keys] = [Math.ceil(200 * scale), Math.max(4, Math.ceil(20 * scale))];
  const random = seededRandom(seed);
  await using stack = new AsyncDisposableStack();
  const brokers = stack.use(await startBrokers("single"));
  const outside = stack.use(new Outside(await startProvider(kind, stack)));
  const port = await freePort();
  const env = {
    PLEXUS_SERVERS: brokers.servers,
    OUTSIDE: await outside.listen(),
    SERVICE_PORT: String(port),
    SERVICE_SECRET: "campaign",
  };
  const startService = async () =>
    stack.use(await startPython(join(import.meta.dirname, "service.py"), port, env));
  let lives = 0;
  const startHost = () => {
    const own = { ...env, HOST_LIFE: String(++lives) };
    return stack.use(spawnNode(join(import.meta.dirname, "host.ts"), { env: own }));
  };
  let host = startHost();
  let service = await startService();
  await host.waitForLine("ready", PATIENCE_MS);

  const mesh = stack.use(await connect({ servers: brokers.servers, http: false }));
  const replies: Ticket[] = [];
  await mesh.subscribe(Replies, (reply) => void replies.push(reply), {
    name: "audit",
    from: "all",
  });
  const approving = new AbortController();
  const approved = approveAll(mesh, approving.signal);
  stack.defer(() => (approving.abort(), approved));
  const until = async (isSo: () => boolean): Promise<void> => {
    for (const endMs = Date.now() + PATIENCE_MS; !isSo(); await sleep(10))
      if (Date.now() > endMs)
        throw new Error(
          `Stuck at ${replies.length} replies.\n${host.stderr()}\n${service.stderr()}`,
        );
  };

  const cause = {
    async python() {
      await service.kill();
      service = await startService();
    },
    async host() {
      await host.kill();
      host = startHost();
    },
    broker: () => brokers.kill(""),
    async outage() {
      const before = outside.refused;
      outside.isDown = true;
      await until(() => outside.refused > before);
      await sleep(8_000 * scale);
      outside.isDown = false;
    },
  };
  // Each fault comes with a share of the tickets, so that it meets work under way.
  const faults = Array.from({ length: Math.ceil(2 * scale) }, () => FAULTS).flat();
  let sent = 0;
  for (const [index, fault] of faults.entries()) {
    const [from, to] = [sent, Math.round((total * (index + 1)) / faults.length)];
    const tickets = Array.from({ length: to - from }, (_, at) => from + at);
    outside.isDown = fault === "outage";
    await Promise.all(
      tickets.map((number) => mesh.publish(Tickets, { customer: `c${number % keys}`, number })),
    );
    sent = to;
    const due = 2 * from + 1 + Math.floor(random() * tickets.length);
    if (fault !== "outage") await until(() => outside.bills.length >= due);
    log(`${fault}, after ${replies.length} replies`);
    await cause[fault]();
  }
  await until(() => new Set(replies.map(({ number }) => number)).size === total);
  return await audit(mesh, outside, replies, total);
}

async function approveAll(mesh: Mesh, signal: AbortSignal): Promise<void> {
  for (; !signal.aborted; await sleep(250)) {
    // A failure while the broker is away is made up for by the next look.
    const open = await mesh.questions.list({ state: "open", signal }).catch(() => undefined);
    const answers = open?.questions.map(({ id }) => mesh.questions.answer(id, true, { signal }));
    await Promise.allSettled(answers ?? []);
  }
}

async function audit(
  mesh: Mesh,
  outside: Outside,
  replies: Ticket[],
  total: number,
): Promise<CampaignOutcome> {
  const refunds = [...outside.refunds.values()];
  const usd = { why: 0, provider: 0, lostWithHost: 0 };
  let [wrongCosts, lostCalls] = [0, 0];
  for (const [number, task] of outside.tasks) {
    await mesh.tasks.get(task, { agent: Desk.name }).result();
    const { costUsd } = (await explain(mesh, task)).request!;
    const bills = outside.bills.filter((bill) => bill.number === number);
    // Only a host that is killed before it has recorded a call can fail to know its cost.
    const lost = bills.filter((bill) =>
      bills.some((next) => next.call === bill.call && next.hostLife > bill.hostLife),
    );
    const [billed, unknown] = [sumOf(bills), sumOf(lost)];
    const isExact = Math.abs(costUsd - (billed - unknown)) < 1e-9;
    if (!isExact || bills.length - lost.length !== 2) wrongCosts++;
    lostCalls += lost.length;
    usd.why += costUsd;
    usd.provider += billed;
    usd.lostWithHost += unknown;
  }
  const faults = {
    "refunds too many or too few": Math.abs(refunds.length - total),
    "replies too many": replies.length - total,
    "refunds or replies out of order": outOfOrder(refunds) + outOfOrder(replies),
    "recorded steps that ran again": outside.repeated.length,
    "tickets with a wrong cost, or a call too many": wrongCosts,
  };
  return {
    ok: Object.values(faults).every((count) => count === 0),
    lines: [
      `${total} tickets, ${outside.bills.length} answers of the provider, ${outside.refused} refusals in outages`,
      `why: $${usd.why.toFixed(6)}; the provider: $${usd.provider.toFixed(6)}, of which $${usd.lostWithHost.toFixed(6)} for ${lostCalls} calls that died with their host`,
      ...Object.entries(faults).map(([what, count]) => `${what}: ${count}`),
    ],
    figures: { total, ...faults, ...usd, lostCalls },
  };
}

function sumOf(bills: readonly { usd: number }[]): number {
  return bills.reduce((sum, { usd }) => sum + usd, 0);
}

function outOfOrder(tickets: readonly Ticket[]): number {
  const ofKeys = Map.groupBy(tickets, ({ customer }) => customer).values();
  const late = [...ofKeys].flatMap((own) =>
    own.filter(({ number }, at) => number <= (own[at - 1]?.number ?? -1)),
  );
  return late.length;
}
