import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { explain } from "@plexus/gateway/why";
import { seededRandom } from "@plexus/testing";
import pMap from "p-map";
import { isAlive, plexus } from "../../support/cli.ts";
import { pythonOf } from "../../support/python.ts";
import { startBrokers } from "../brokers.ts";
import type { Campaign, CampaignOptions, CampaignOutcome } from "../campaign.ts";
import { CALL_USD, EXAMPLE, LINES, PATIENCE_MS } from "./office.ts";
import { amountOf, invoiceOf, openOffice, type Invoice, type Office } from "./office.ts";

const CALLS = 1 + LINES;
const AT_ONCE = { concurrency: 16 };
const FAULTS = ["python", "host", "broker"] as const;
/** A new invoice beside the waiting ones must be paid within this time. */
const PROMPT_MS = 5_000;

/** The invoice example, on `plexus run` and real Python. */
export const invoiceCampaign: Campaign = {
  summary:
    "200 invoices in Python: kills of Python, the host and the broker, a release, and 2,000 that wait",
  run,
};

async function run({ seed, scale, log }: CampaignOptions): Promise<CampaignOutcome> {
  const random = seededRandom(seed);
  const invoices = range(0, Math.ceil(200 * scale)).map(invoiceOf);
  const waiting = range(invoices.length, Math.ceil(2_000 * scale ** 2)).map(invoiceOf);
  await using stack = new AsyncDisposableStack();
  const brokers = stack.use(await startBrokers("single"));
  const office = await openOffice(brokers.servers, stack);
  const { mesh, model, payments } = office;
  const killed = new Set<string | undefined>();
  let [life, folder] = [1, EXAMPLE];
  let host = office.startHost("1");

  /** Waits for as long as the work makes progress. */
  const until = async (isSo: () => boolean | Promise<boolean>): Promise<void> => {
    let [steps, endMs] = [-1, 0];
    for (; !(await isSo()); await sleep(20)) {
      if (steps < model.count + payments.size)
        [steps, endMs] = [model.count + payments.size, Date.now() + PATIENCE_MS];
      if (Date.now() > endMs)
        throw new Error(`Stuck at ${payments.size} payments.\n${host.stderr()}`);
    }
  };
  const post = async (invoice: Invoice) => {
    // A sender repeats a delivery that has met a broker's restart.
    await until(async () => (await office.post(invoice)) < 300);
  };
  const open = () => openQuestions(office).catch(() => []);
  const areOpen = (count: number) =>
    until(async () => (await open()).length >= count || sleep(300, false));
  const approve = async (ids: readonly { id: string }[]) => {
    await pMap(ids, ({ id }) => mesh.questions.answer(id, true).catch(() => undefined), AT_ONCE);
  };
  const cause = {
    async python() {
      await until(() => isAlive(pythonOf(host)));
      process.kill(pythonOf(host), "SIGKILL");
    },
    async host() {
      await host.kill();
      killed.add(String(life));
      host = office.startHost(String(++life), folder);
    },
    broker: () => brokers.kill(""),
  };

  // Each fault meets a share of the invoices while the model reads them.
  await host.waitForLine("hosting", PATIENCE_MS);
  for (const [at, fault] of FAULTS.entries()) {
    const share = shareOf(invoices, at);
    const due = model.count + 1 + random() * share.length;
    await pMap(share, post, AT_ONCE);
    await until(() => model.count >= due);
    log(`${fault}, after ${model.count} model calls`);
    await cause[fault]();
  }
  await areOpen(invoices.length);

  log("a release with other prompts, while all approvals are open");
  folder = reworded(stack);
  const check = await plexus(["replay", "--open"], { cwd: folder, env: office.env, alone: true });
  const old = host;
  host = office.startHost(String(++life), folder);
  await host.waitForLine("hosting", PATIENCE_MS);
  await old.kill("SIGTERM");

  // Each fault meets a share of them again while they are paid. The short form leaves that out.
  const asked = await openQuestions(office);
  for (const [at, fault] of scale < 0.5 ? [] : FAULTS.entries()) {
    const share = shareOf(asked, at);
    const due = payments.size + 1 + (random() * share.length) / 2;
    await Promise.all([approve(share), until(() => payments.size >= due).then(cause[fault])]);
    log(`${fault}, after ${payments.size} payments`);
  }
  await until(async () => (await approve(await open()), payments.size >= invoices.length));
  const faults = await audit(office, invoices, killed);

  log(`${waiting.length} invoices that wait, and one more`);
  await pMap(waiting, post, AT_ONCE);
  await areOpen(waiting.length);
  const last = invoiceOf(invoices.length + waiting.length);
  const [before, postedMs] = [payments.size, performance.now()];
  await post(last);
  await until(async () => {
    await approve((await open()).filter(({ value }) => String(value).includes(` ${last.number} `)));
    return payments.size > before;
  });
  const lastMs = Math.round(performance.now() - postedMs);

  const all = { ...faults, "refusals of the release": check.code ?? 1 };
  return {
    ok: Object.values(all).every((count) => count === 0) && (scale < 1 || lastMs < PROMPT_MS),
    lines: [
      `${invoices.length} invoices; plexus replay --open: ${check.stdout.trim()}`,
      ...Object.entries(all).map(([what, count]) => `${what}: ${count}`),
      `beside ${waiting.length} waiting invoices, a new one is paid after ${lastMs} ms`,
    ],
    figures: { total: invoices.length, ...all, waiting: waiting.length, lastMs },
  };
}

async function audit(office: Office, invoices: readonly Invoice[], killed: Set<unknown>) {
  const { mesh, model, payments } = office;
  let wrongCosts = 0;
  const { questions: asked } = await mesh.questions.list({ state: "all", limit: 10_000 });
  for (const { task } of asked) {
    await mesh.tasks.get(task!, { agent: "desk" }).result();
    const { request } = await explain(mesh, task!);
    if (Math.abs(request!.costUsd - CALLS * CALL_USD) > 1e-9) wrongCosts++;
  }
  // Only a host that is killed before it has recorded a call may make another host pay again.
  const steps = Map.groupBy(
    model.calls,
    ({ messages }) => /<R.*>/.exec(messages.at(-1)!.text)?.[0],
  );
  steps.delete(undefined); // a breaker's probe
  const repeats = [...steps.values()].flatMap((calls) =>
    calls.slice(0, -1).filter(({ key }, at) => !killed.has(key) || key === calls[at + 1]!.key),
  );
  const paid = new Set([...payments.values()].map((order) => JSON.stringify(order)));
  const unpaid = invoices.filter(
    ({ company, supplier, cents }) =>
      !paid.has(JSON.stringify({ from: company, to: supplier, amount: amountOf(cents) })),
  );
  let wrongTotals = 0;
  for (const [account, own] of Map.groupBy(invoices, (one) => `${one.company}/${one.supplier}`)) {
    const cents = own.reduce((sum, one) => sum + one.cents, 0);
    if ((await office.totalOf(account)) !== amountOf(cents)) wrongTotals++;
  }
  return {
    "invoices that are not paid": unpaid.length,
    "payments too many": payments.size - (invoices.length - unpaid.length),
    "questions too many": asked.length - invoices.length,
    "wrong totals": wrongTotals,
    "invoices with a wrong cost": wrongCosts,
    "model calls that were paid again": repeats.length,
  };
}

async function openQuestions({ mesh }: Office) {
  return (await mesh.questions.list({ state: "open", limit: 10_000 })).questions;
}

/** Copies the example, and rewords both prompts. The copy finds `plexus` as the example does. */
function reworded(stack: AsyncDisposableStack): string {
  const folder = mkdtempSync(join(import.meta.dirname, "..", "..", ".page-"));
  stack.defer(() => rmSync(folder, { recursive: true }));
  cpSync(EXAMPLE, folder, { recursive: true });
  const file = join(folder, "desk.py");
  writeFileSync(
    file,
    readFileSync(file, "utf8").replaceAll('prompt = f"', 'prompt = f"Be exact. '),
  );
  return folder;
}

function shareOf<T>(all: readonly T[], fault: number): T[] {
  return all.filter((_, at) => at % FAULTS.length === fault);
}

function range(from: number, length: number): number[] {
  return Array.from({ length }, (_, at) => from + at);
}
