import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { mapConcurrently, state, topic } from "@plexus/core";
import { connect, type Mesh } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import { z } from "zod";
import type { OpenReport } from "../../../packages/cli/src/replay/open-replay.ts";
import { NODE_ON_SOURCES, startProcess } from "../../support/processes.ts";

/** What "Releasing your code" says of a change. */
interface Row {
  /** The reason for which the check refuses the release. */
  readonly refusal?: RegExp;
  /** What each event does once. Default: it is charged, and shipped with the first form of receipt. */
  readonly does?: readonly string[];
  readonly asksAnew?: true;
  readonly tier?: string;
}

const AS_BEFORE = ["charged", 'shipped {"euros":4}'];
const ROWS: Record<string, Row> = {
  handler: { does: ["charged", "shipped express"] },
  "optional field": {},
  "required field": { refusal: /input does not fit/ },
  "reworded question": { asksAnew: true },
  "effect result": { refusal: /does not fit its schema/ },
  "effect result, still read": { does: ["charged", 'shipped {"cents":400}'] },
  "effect key": { refusal: /key of the recorded effect "charge"/ },
  "new effect": { does: [...AS_BEFORE, "mailed"] },
  "state field": { tier: "gold" },
  rename: {},
  "shorter keep": {},
};

const PROGRAM = join(import.meta.dirname, "release-program.ts");
const PLEXUS = join(import.meta.dirname, "../../../packages/cli/src/main.ts");
const PATIENCE_MS = 180_000;
const schema = z.object({ customer: z.string(), id: z.string() });
const Orders = topic("orders.{customer}", { schema, durable: true });
const Customers = state("customers", { schema: z.object({ tier: z.string().optional() }) });

/** Releases each change over open events: half wait for an approval, and half behind those. */
export async function runReleases(customers: number, log: (line: string) => void) {
  await using broker = await startBroker();
  const [lines, broken]: [string[], string[]] = [[], []];
  for (const [at, [change, row]] of Object.entries(ROWS).entries()) {
    await using mesh = await connect({ servers: broker.url, mesh: `release-${at}`, http: false });
    const { isRefused, misses } = await release(mesh, broker.url, customers, change, row);
    const line = `release  ${change}: ${isRefused ? "refused over" : "deployed over"} ${2 * customers} open events`;
    log(line);
    lines.push(line);
    broken.push(...misses.map((miss) => `${change}: ${miss}`));
  }
  return { lines, broken };
}

async function release(mesh: Mesh, url: string, customers: number, change: string, row: Row) {
  const place = { PLEXUS_SERVERS: url, PLEXUS_MESH: mesh.mesh };
  const start = (CHANGE: string, ...args: string[]) =>
    startProcess([...NODE_ON_SOURCES, ...args], { env: { ...place, CHANGE } });
  const questions = async () =>
    (await mesh.questions.list({ state: "open", limit: 500 })).questions;
  await using hosts = new AsyncDisposableStack();
  const old = hosts.use(start("", PROGRAM));
  const all = [old];
  await old.waitForLine("hosted", PATIENCE_MS);
  const ids = Array.from({ length: 2 * customers }, (_, at) => `order-${at}`);
  for (const [at, id] of ids.entries())
    await mesh.publish(Orders, { customer: `c${at % customers}`, id });
  await until(async () => (await questions()).length === customers);
  const asked = new Set((await questions()).map(({ id }) => id));
  const kept = async () => (await questions()).filter(({ id }) => asked.has(id)).length;

  const check = await start(change, PLEXUS, "replay", "--open", "--json", "--definition", PROGRAM)
    .result;
  const report = JSON.parse(check.stdout) as OpenReport;
  const isRefused = check.code !== 0;
  const keptByCheck = await kept();
  if (!isRefused) {
    all.push(hosts.use(start(change, PROGRAM)));
    await all[1]!.waitForLine("hosted", PATIENCE_MS);
    await old.kill("SIGTERM");
  }
  const answered = new Set<string>();
  const said = () =>
    all
      .flatMap((host) => host.output.stdout.split("\n"))
      .filter((line) => line.startsWith("order-"));
  const hasEnded = await until(async () => {
    const open = await questions();
    await mapConcurrently(open, 8, async ({ id, value }) => {
      // The new host may withdraw a reworded question at this moment.
      const answer = await mesh.questions.answer(id, true).catch(() => undefined);
      if (answer) answered.add(String(value));
    });
    return said().filter((line) => line.includes("shipped")).length >= ids.length;
  });

  const expected = ids.flatMap((id) => (row.does ?? AS_BEFORE).map((what) => `${id} ${what}`));
  const reasons = report.findings
    .filter(({ verdict }) => verdict === "fails")
    .map(({ why }) => why);
  const notices = report.findings.filter(({ verdict }) => verdict === "notice").length;
  const bars = {
    "the check has not tried every event": report.tried === ids.length,
    "the check has changed a question": keptByCheck === customers,
    "the check's verdict is wrong": row.refusal
      ? isRefused && reasons.some((why) => row.refusal!.test(why!))
      : !isRefused,
    "the check's notices are wrong": notices === (row.asksAnew ? customers : 0),
    "an event has not ended": hasEnded,
    "an effect was lost, wrong or repeated":
      said().toSorted().join() === expected.toSorted().join(),
    "an event has ended without an answer to its own question": ids.every((id) =>
      answered.has(row.asksAnew ? `May ${id} be shipped?` : `Ship ${id}?`),
    ),
    "the state is wrong": (await mesh.state(Customers).get("c0"))?.value.tier === row.tier,
    "there is a dead letter": (await mesh.tasks.deadLetters.list()).length === 0,
  };
  return {
    isRefused,
    misses: Object.entries(bars).flatMap(([miss, holds]) => (holds ? [] : miss)),
  };
}

async function until(holds: () => Promise<boolean>): Promise<boolean> {
  for (const end = Date.now() + PATIENCE_MS; Date.now() < end; await sleep(200))
    if (await holds()) return true;
  return false;
}
