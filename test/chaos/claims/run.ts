import { setTimeout as sleep } from "node:timers/promises";
import { topic } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { seededRandom, startBroker, startModelServer, startProxy } from "@plexus/testing";
import { Pool } from "pg";
import { z } from "zod";
import { eventsHandled } from "../../../packages/bundle/src/events-handled.ts";
import { usePostgres } from "../../support/postgres.ts";
import { NODE_ON_SOURCES, startProcess, type TestProcess } from "../../support/processes.ts";
import { audit, type Row, type Stored } from "./audit.ts";
import { Bank } from "./bank.ts";
import { People, makeClaims, review, type Claim } from "./people.ts";
import { SCHEMA, writeProgram } from "./program.ts";

export interface ClaimPlan {
  readonly seed: number;
  readonly claims: number;
  /** How long the decider waits for opinions. */
  readonly timeoutMs: number;
  /** Kills at random moments, beside those of the decider's absence and of a transfer. */
  readonly kills: number;
}

const PATIENCE_MS = 240_000;
const schema = z.object({
  claim: z.string(),
  kind: z.string().optional(),
  aspect: z.string().optional(),
});
const TOPICS = {
  filed: topic("filed.{claim}", { schema, durable: true }),
  reviews: topic("reviews.{claim}.{aspect}", {
    schema: schema.required({ aspect: true }),
    durable: true,
  }),
  facts: topic("facts.{claim}", { schema, durable: true }),
};

/** Skips the relay's deletes of some rows, as if it died each time between publish and delete. */
const KEEP_ROWS = `
  create table kept (id bigint);
  create function keep() returns trigger language plpgsql as $$ begin
    if (select story from claims where id = old.claim) = 'its outbox row stays' then
      insert into kept values (old.id);
      return null;
    end if;
    return old;
  end $$;
  create trigger keep before delete on outbox for each row execute function keep();`;

/** Runs the program of "Agents that work on one case", as the page prints it, through faults. */
export async function runClaims(plan: ClaimPlan, log: (line: string) => void) {
  const { timeoutMs } = plan;
  using program = writeProgram();
  await using stack = new AsyncDisposableStack();
  const database = await usePostgres(stack);
  const pool = stack.adopt(new Pool({ connectionString: database }), (one) => one.end());
  await pool.query(SCHEMA + KEEP_ROWS);
  const link = stack.use(await startProxy({ target: new URL(database).host }));
  const broker = stack.use(await startBroker());
  const bank = stack.use(new Bank());
  const model = stack.use(await startModelServer());
  model.always((request) => review(request, timeoutMs));
  const mesh = stack.use(await connect({ servers: broker.url }));
  const events = { filed: [] as Stored[], reviews: [] as Stored[], facts: [] as Stored[] };
  for (const name of ["filed", "reviews", "facts"] as const) {
    await mesh.subscribe(
      TOPICS[name],
      (value, { storedAt }) => events[name].push({ ...value, storedAt }),
      { from: "all" },
    );
  }

  const env = {
    ...process.env,
    PLEXUS_SERVERS: broker.url,
    PLEXUS_LLM_MODEL: "stub",
    PLEXUS_LLM_BASE_URL: model.url,
    DATABASE_URL: database.replace(/:\d+\//, `:${link.port}/`),
    BANK_URL: await bank.listen(),
    REVIEW_TIMEOUT: `${timeoutMs}ms`,
  };
  const start = (name: string): TestProcess =>
    stack.use(startProcess([...NODE_ON_SOURCES, "main.ts", name], { env, cwd: program.folder }));
  const hosts = { office: start("office"), decider: start("decider") };
  async function replace(name: keyof typeof hosts): Promise<void> {
    await hosts[name].kill("SIGKILL");
    hosts[name] = start(name);
  }

  const random = seededRandom(plan.seed);
  const claims = makeClaims(plan.claims);
  const people = new People(pool, random);
  const closed = claims.filter(({ story }) => story === "its account is closed");
  for (const { id } of closed) bank.closedAccounts.add(id);
  const rows = async () => (await pool.query<Row>("select * from claims")).rows;
  const copies = async () => {
    const { rows: kept } = await pool.query<{ id: string }>("select id from kept");
    return kept.length - new Set(kept.map(({ id }) => id)).size;
  };
  const file = (some: readonly Claim[]) => Promise.all(some.map((one) => people.file(one)));
  async function until(what: string, holds: () => boolean | Promise<boolean>): Promise<void> {
    const deadline = Date.now() + PATIENCE_MS;
    while (!(await holds())) {
      const ended = Object.values(hosts).find(({ child }) => child.exitCode !== null);
      if (ended || Date.now() > deadline) throw new Error(`Waited in vain until ${what}.`);
      await people.readInbox(mesh, claims);
      await sleep(200);
    }
    log(what);
  }

  const away = { from: 0, to: 0 };
  const trouble: string[] = [];
  try {
    const half = claims.length / 2;
    await until("both agents run", () => mesh.agents.list().length >= 2);
    await hosts.decider.kill("SIGKILL");
    away.from = Date.now();
    await file(claims.slice(0, half));
    const staying = claims.slice(0, half).filter(({ story }) => story !== "withdrawn at once");
    await until("the timeouts have passed without a decider", () =>
      staying.every(({ id }) => events.facts.some((e) => e.claim === id && e.kind === "timeout")),
    );
    await until("an outbox row is published twice", async () => (await copies()) > 0);
    await pool.query("drop trigger keep on outbox");
    // A copy that was stored later would give `stopCascade` two events with one id.
    const filed = (await mesh.topics.list()).find((one) => one.topic === TOPICS.filed.name)!;
    if (filed.dedupeMs < filed.keepMs) trouble.push("The topic forgets the ids of stored claims.");
    away.to = Date.now();
    bank.beforeAnswer = () => replace("office");
    hosts.decider = start("decider");
    await until("the office is killed during a transfer", () => !bank.beforeAnswer);

    await link.cut();
    await sleep(timeoutMs);
    await link.heal();
    log("PostgreSQL is back");

    const rest = claims.slice(half);
    for (let kill = 0; kill < plan.kills; kill++) {
      const name = kill % 2 === 0 ? "office" : "decider";
      const known = events.facts.length;
      await file(rest.splice(0, Math.ceil(rest.length / (plan.kills - kill))));
      await until(`the ${name} is killed at work`, () => events.facts.length > known);
      await sleep(random() * 300);
      await replace(name);
    }
    await file(rest);

    await until("each refused transfer is reported", async () => {
      const failed = (await rows()).filter((row) => row.last_failure !== null);
      return failed.length >= closed.length;
    });
    bank.closedAccounts.clear();
    for (const { id } of await mesh.tasks.deadLetters.list())
      await mesh.tasks.deadLetters.retry(id);
    await until("each claim has ended", async () =>
      (await rows()).every(({ status }) => status !== "open" && status !== "paying"),
    );
    await until("the outbox and the inbox are empty", async () => {
      const { questions } = await mesh.questions.list({ state: "open" });
      return questions.length === 0 && (await pool.query("select from outbox")).rowCount === 0;
    });
    await eventsHandled(mesh, { timeout: PATIENCE_MS });
    for (const host of Object.values(hosts)) {
      await host.kill("SIGTERM");
      if ((await host.exited).code !== 0) throw new Error("A host has not ended well.");
    }
  } catch (error) {
    const logs = Object.values(hosts).map((host) => host.stderr().slice(-2_000));
    trouble.push([String(error), ...logs].join("\n"));
  }
  const { transfers } = bank;
  const evidence = { claims, rows: await rows(), transfers, people, events, timeoutMs, away };
  const { broken, ...figures } = audit(evidence);
  if (figures.opinions.outwaited === 0) trouble.push("No opinion has waited past its timeout.");
  const awayMs = away.to - away.from;
  const counts = { awayMs, copies: await copies(), modelCalls: model.count };
  return { ...figures, ...counts, broken: [...trouble, ...broken] };
}
