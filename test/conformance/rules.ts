import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { budgetBucket, setBudget } from "@plexus/llm";
import type { NodeProcess } from "@plexus/testing";
import type { Cell } from "./cell.ts";
import { Errands, Host } from "./host.ts";
import type { RuleName } from "./kind.ts";
import { outlastsAbsence, outlastsFullStore } from "./shortages.ts";
import { closesQuestions, keepsApproval, outlastsPerson } from "./people.ts";
import { survivesEveryCode } from "./error-codes.ts";

/** A row of the table in docs/guarantees.md, with the check that every kind of work must pass. */
interface Rule {
  readonly when: string;
  readonly work: string;
  /** An exception that holds for every kind of work. */
  readonly exception?: string;
  /** True if only the full form has this row. */
  readonly long?: true;
  check(cell: Cell): Promise<void>;
}

const WAITS = "waits, uses up no attempt, and says what it waits for";
const AGE = "plexus_work_oldest_seconds";
const ALERTS = readFileSync(new URL("../../deploy/monitoring/rules.yml", import.meta.url), "utf8");
/** The children of a piece stop by themselves after so many model calls. */
const MAX_CHILDREN = 12;

export const RULES: Readonly<Record<RuleName, Rule>> = {
  outage: {
    when: "A provider is down, or its breaker is open.",
    work: WAITS,
    exception:
      "An attempt that its own `timeout` ends is used up, even if a silent provider is the cause. That silence helps to open the breaker.",
    check: (cell) => outlasts(cell, 500, /BREAKER_OPEN|MODEL_FAILED/),
  },
  "rate-limit": {
    when: "A rate limit is reached.",
    work: WAITS,
    long: true,
    check: (cell) => outlasts(cell, 429, /RATE_LIMITED/),
  },
  absent: {
    when: "An agent or entity that it needs has no host.",
    work: WAITS,
    check: outlastsAbsence,
  },
  full: { when: "The store is full.", work: WAITS, check: outlastsFullStore },
  recorded: {
    when: "It is postponed after a recorded step.",
    work: "does not pay for that step again",
    async check(cell) {
      const { provider } = cell;
      // A hasty breaker would let the only piece make every trial, and then blame its request.
      const host = await cell.host("a", { toolTimeout: "10m" });
      const { piece } = await cell.startHeld("1", "tool");
      // A submitted task uses attempts until the breaker opens, so other calls open it first.
      provider.treat = ({ step }) => (step === "tool" ? "hold" : 500);
      const prompts = Array.from({ length: 8 }, (_, n) => `Question ${n}`); // repeats do not count
      await Promise.allSettled(prompts.map((one) => host.ask(one, new AbortController().signal)));
      provider.treat = ({ step }) => (step === "tool" ? undefined : 500);
      await cell.saysItWaits(/BREAKER_OPEN|MODEL_FAILED/);
      cell.release();
      await cell.allDone();
      const paid = provider.of(piece).filter(({ end }) => end === 200);
      assert.equal(paid.map(({ step }) => step).join(), "first,tool,second");
    },
  },
  election: {
    when: "The brokers elect a leader.",
    work: "waits, and repeats no model call",
    exception:
      "An operation that may have taken effect, and that has no id or key, fails the work if Plexus cannot learn its outcome in time.",
    long: true,
    async check(cell) {
      await cell.host("a", { hasty: true, budgets: { mesh: { usd: 100 } } });
      const cluster = cell.row.site.cluster!;
      for (const [index, broker] of cluster.brokers.entries()) {
        const { piece } = await cell.startHeld(String(index), "first");
        await cell.row.together(cell, () => broker.kill());
        cell.release();
        await cell.allDone();
        await cell.row.together(cell, () => broker.restart().then(() => cluster.ready(120_000)));
        assertPaidOnce(cell, piece);
      }
    },
  },
  budget: {
    when: "A budget is spent.",
    work: "becomes a dead letter",
    async check(cell) {
      await cell.host("a", { budgets: { mesh: { usd: 0.5 } } });
      await cell.start("1");
      const { id } = await cell.letter(/BUDGET_EXCEEDED/);
      await raise(cell, "mesh");
      await cell.retry(id);
      await cell.allDone();
    },
  },
  renewal: {
    when: "A daily or monthly budget is spent.",
    work: "waits until the budget renews or is raised",
    async check(cell) {
      // The day must not end during the check.
      const timeZone = new Date().getUTCHours() < 20 ? "Etc/GMT-2" : "Etc/GMT+6";
      const host = await cell.host("a", { budgets: { mesh: { usd: 1.5, per: "day", timeZone } } });
      await cell.row.together(cell, () => host.ask("Spend it.", new AbortController().signal));
      await cell.start("1");
      await cell.saysItWaits(/BUDGET_EXCEEDED/);
      await raise(cell, "day:mesh");
      await cell.allDone();
    },
  },
  unreadable: {
    when: "Its input does not parse.",
    work: "becomes a dead letter",
    async check(cell) {
      await cell.host("a", { old: true, hasty: true });
      const piece = await cell.start("1", "novel");
      await cell.letter(/form/);
      assert.deepEqual(cell.provider.of(piece), []);
    },
  },
  attempts: {
    when: "Its attempts are used up, or it fails for good.",
    work: "becomes a dead letter",
    async check(cell) {
      await cell.host("a", { hasty: true, retriesNodes: true });
      // A tool loop shows the tool's error to the model, so the model refuses too.
      const statuses: Partial<Record<string, number>> = { tool: 500, second: 422 };
      cell.provider.treat = ({ step }) => statuses[step];
      await cell.start("1");
      const { id } = await cell.letter(/Synthetic|422/);
      cell.release();
      await cell.retry(id);
      await cell.allDone();
    },
  },
  codes: {
    when: "It throws any `MeshError`, or passes on a call's.",
    work: "is retried, waits or becomes a dead letter",
    check: survivesEveryCode,
  },
  drain: {
    when: "Its host drains.",
    work: "finishes its model call there, and the host takes nothing new",
    async check(cell) {
      const old = await cell.host("a");
      const { piece } = await cell.startHeld("1", "second");
      await cell.host("b");
      await cell.row.together(cell, () => sleep(0));
      const drained = old.drain();
      await cell.row.together(cell, () => sleep(1_000));
      const later = await cell.start("2");
      await sleep(cell.row.full ? 35_000 : 1_500); // a drain gives other work 30 s
      cell.release();
      await drained;
      await cell.allDone();
      assertPaidOnce(cell, piece);
      assert(
        cell.provider.of(later).every(({ host }) => host === "b"),
        "the host took new work",
      );
    },
  },
  death: {
    when: "Its host dies.",
    work: "continues elsewhere from its last recorded step",
    async check(cell) {
      const first = await replace(cell, "a");
      const { piece } = await cell.startHeld("1", "second");
      await replace(cell, "b", first);
      cell.release();
      await cell.allDone();
      const repeated = cell.provider.of(piece).filter(({ host }) => host === "b");
      const due = cell.kind.recordsSteps ? "second" : "first,tool,second";
      assert.equal(repeated.map(({ step }) => step).join(), due);
    },
  },
  suspect: {
    when: "Its host dies again.",
    work: "is a suspect, and runs in ever smaller groups until it is alone",
    async check(cell) {
      const { provider, row } = cell;
      const first = await replace(cell, "a");
      const { piece } = await cell.startHeld("1", "second");
      await sleep(1_000);
      const second = await replace(cell, "b", first);
      await cell.until("continue on the second host", () => provider.of(piece, "second")[1]);
      await sleep(1_000);
      const cells = await row.together(cell, async (all) => all);
      let most = 0;
      provider.treat = ({ host, step, at }) => {
        most = Math.max(most, cells.filter(isOnTrial).length);
        return step === "second" && (host !== "c" || Date.now() < at + 700) ? "hold" : undefined;
      };
      const third = await replace(cell, "c", second);
      await cell.allDone();
      const named = new RegExp(`${cell.kind.name}.* is suspected`);
      assert(named.test(third.stderr()), "its host did not name it as a suspect");
      assert(most <= Math.ceil(cells.length / 4), `${most} suspects ran together`);
    },
  },
  guilty: {
    when: "It keeps ending the process of its host.",
    work: "becomes a dead letter, and the work beside it completes",
    long: true,
    async check(cell) {
      const { provider, row } = cell;
      const spawn = (n: number) => row.site.spawn(`${cell.key}-${n}`, [[cell.key, provider.url]]);
      provider.treat = ({ piece, step, at }) => {
        const isDeadly = piece === cell.piece("deadly");
        if (step !== "tool") return undefined;
        if (Date.now() < at + (isDeadly ? 1_500 : 4_000)) return "hold";
        return isDeadly ? "die" : undefined;
      };
      let host = await spawn(0);
      await host.waitForLine("ready", row.patienceMs);
      const bystander = await cell.start("bystander");
      await cell.start("deadly");
      for (let deaths = 1; ; deaths++) {
        let isDead = false;
        void host.exited.then(() => (isDead = true));
        await cell.until("end", async () => isDead || (await cell.letters()).length > 0);
        if (!isDead) break;
        assert(deaths <= 10, "it has ended more than ten processes");
        host = await spawn(deaths);
      }
      await cell.done(bystander);
      await cell.letter(/AGENT_LOST/);
      await host.kill();
    },
  },
  deploy: {
    when: "Its host lacks its code or schema, and another has it.",
    work: "goes to that host",
    async check(cell) {
      await cell.host("a", { old: true });
      await cell.host("b");
      await cell.row.together(cell, () => sleep(2_000)); // the hosts divide the partitions
      for (let index = 0; index < 8; index++) await cell.start(String(index), "novel");
      await cell.allDone();
    },
  },
  halt: {
    when: "Its agent is halted.",
    work: "stops with its tools and jobs, and continues after the halt",
    async check(cell) {
      const { mesh } = cell.row.site;
      await cell.host("a", { toolTimeout: "10m" });
      const held = await cell.startHeld("1", "tool");
      await mesh.halt(cell.kind.agent, { reason: "a synthetic emergency" });
      await cell.until("stop", () => held.end === "cut");
      cell.release();
      await sleep(1_500);
      assert(cell.provider.received.at(-1) === held, "it went on during the halt");
      await mesh.resume(cell.kind.agent);
      await cell.allDone();
    },
  },
  person: {
    when: "It waits for a person.",
    work: "pauses its `timeout`, and becomes no suspect if its hosts die meanwhile",
    check: outlastsPerson,
  },
  approved: {
    when: "A person approves while its host is away.",
    work: "acts on the approval once it has a host",
    long: true,
    check: keepsApproval,
  },
  ended: {
    when: "It fails for good or is canceled.",
    work: "withdraws the questions of its `ask` calls, and a late answer is told why",
    check: closesQuestions,
  },
  hang: {
    when: "It hangs.",
    work: `times out, or shows its age in \`${AGE}\`, which has an alert`,
    async check(cell) {
      const { mesh } = await cell.host("a", { toolTimeout: "10s" }); // a busy machine needs seconds to reach the provider
      const held = await cell.startHeld("1", "tool");
      const showsAge = async () => {
        const { values = [] } = (await mesh.metrics.getSingleMetric(AGE)?.get()) ?? {};
        const own = values.filter(({ labels }) => JSON.stringify(labels).includes(cell.kind.name));
        return ALERTS.includes(AGE) && own.some(({ value }) => value >= 1);
      };
      await cell.until("time out or show its age", () => held.end === "cut" || showsAge());
      cell.release();
      await cell.until("stop showing an age", async () => !(await showsAge()));
    },
  },
  allowance: {
    when: "It starts more work.",
    work: "passes on the hops and the money that its request has left",
    async check(cell) {
      const { provider, row } = cell;
      await cell.host("a");
      const spent = await row.together(cell, hostErrands);
      provider.treat = ({ step }) => (step === "tool" ? "spread" : undefined);
      for (const [label, budget] of Object.entries({ hops: { hops: 9 }, usd: { usd: 3.5 } })) {
        const piece = cell.piece(label);
        await row.site.mesh.get(Errands).begin(piece, { budget });
        const end = await cell.until("start more work", () => spent.get(piece));
        assert.match(end, /BUDGET_EXCEEDED/, `its children were not bound by ${label}: ${end}`);
      }
      assert.equal(provider.of(cell.piece("usd"), "child").length, 2);
    },
  },
};

/** The provider refuses every request for longer than the attempts of the work would last. */
async function outlasts(cell: Cell, status: number, cause: RegExp): Promise<void> {
  await cell.host("a", { hasty: true, ...(status === 429 && { callTimeout: "8s" as const }) });
  cell.provider.treat = () => status;
  await Promise.all([cell.start("1"), cell.start("2")]);
  await cell.saysItWaits(cause);
  await sleep(cell.row.full ? 30_000 : 5_000);
  assert.deepEqual(
    (await cell.letters()).map(({ message }) => message),
    [],
  );
  cell.release();
  await cell.allDone();
}

/** Whether a suspect has just begun on the third host. It keeps the others waiting for 5 s at most, which a slow machine may reach. */
function isOnTrial({ provider }: Cell): boolean {
  const own = provider.received.filter(({ host }) => host === "c");
  return own.some(({ end }) => !end) && Date.now() < own[0]!.at + 1_000;
}

function assertPaidOnce({ provider }: Cell, piece: string): void {
  const requests = provider.of(piece).map(({ step, end }) => `${step} ${end}`);
  assert.equal(requests.join(", "), "first 200, tool 200, second 200");
}

function raise(cell: Cell, budget: string): Promise<void> {
  return cell.row.together(cell, async () => {
    await setBudget(budgetBucket(cell.row.site.mesh), budget, { usd: 1_000 });
    await sleep(1_500); // a host remembers a refusal for a moment
  });
}

function replace(cell: Cell, name: string, before?: NodeProcess): Promise<NodeProcess> {
  return cell.row.process(name, cell.key, cell.provider.url, before);
}

/** Hosts children that ask a model and start the next child. The map gets, for each piece, what has ended its chain. */
async function hostErrands(cells: Cell[]): Promise<Map<string, string>> {
  const { mesh } = cells[0]!.row.site;
  const ends = new Map<string, string>();
  const cellOf = (piece: string) => cells.find((cell) => piece.startsWith(cell.piece("")))!;
  await mesh.host(
    Errands,
    {
      begin: async (piece) => void (await cellOf(piece).start(piece.split("-").at(-1)!)),
      async spend(piece, { signal }) {
        const { provider } = cellOf(piece);
        try {
          assert(provider.of(piece, "child").length < MAX_CHILDREN, "nothing");
          await askOnce(await Host.open("errands", mesh, provider.url, {}), piece, signal);
          await mesh.get(Errands).spend(piece);
        } catch (error) {
          ends.set(piece, `${(error as { code?: string }).code} ${String(error)}`);
        }
      },
    },
    { concurrency: 1_000 },
  );
  return ends;
}

/** Closes the models after the call, so that they hold no part of the request's budget. */
async function askOnce(host: Host, piece: string, signal: AbortSignal): Promise<void> {
  await using opened = new AsyncDisposableStack();
  opened.use(host.llm);
  await host.ask(`Child of ${piece}.`, signal);
}
