import { MeshError, conversationAt, defined, quote } from "@plexus/core";
import {
  budgetBucket,
  closeBreaker,
  isExhausted,
  listBudgets,
  readHealth,
  readModelCalls,
  readUsage,
  releaseBudget,
  setBudget,
  usageBucket,
  type Amount,
  type Bucket,
} from "@plexus/llm";
import { z } from "zod";
import { liveAssistant } from "./agents/rows.ts";
import { pageNumber, paged } from "./frame/paging.ts";
import { read, write, type Backend } from "./frame/route.ts";

const text = z.string().optional();
const Budget = z.object({
  name: z
    .string()
    .regex(
      /^(day:|month:)?(mesh|(agent|tenant|run|caller|request):[^~]+)$/,
      "expected mesh, agent:NAME, tenant:NAME, run:NAME, caller:NAME or request:ID, or one of them behind day: or month:",
    ),
});
const amount = z.number().nonnegative().optional();
/** There can be thousands of run budgets, so a long list is cached for this multiple of the time that it took to read. */
const REST = 30;

export function modelRoutes({ mesh }: Backend) {
  const [budgets, usage] = [budgetBucket(mesh), usageBucket(mesh)];
  let kept: { rows: ReturnType<typeof budgetRows>; until: number } | undefined;
  const allBudgets = () => {
    const begun = performance.now();
    if (kept && begun < kept.until) return kept.rows;
    const next = (kept = { rows: budgetRows(budgets), until: Infinity });
    next.rows.then(
      ({ length }) => (next.until = length < 100 ? 0 : begun + (performance.now() - begun) * REST),
      () => (next.until = 0),
    );
    return next.rows;
  };
  return {
    "models/calls": read(
      z.object({ q: text, agent: text, model: text, outcome: text, page: pageNumber }),
      async ({ q, agent, model, outcome, page }) => {
        const all = await readModelCalls(mesh, { limit: Infinity, content: false });
        const calls = all.filter(
          (call) =>
            (!agent || call.agent === agent) &&
            (!model || call.model === model) &&
            (!outcome || call.outcome === outcome) &&
            (!q ||
              [call.id, call.thread, call.handled, call.trace].some((one) => one?.includes(q))),
        );
        const names = (field: "agent" | "model" | "outcome") =>
          [...new Set(all.flatMap((call) => call[field] ?? []))].toSorted().slice(0, 200);
        return {
          ...paged(calls, page),
          names: { agent: names("agent"), model: names("model"), outcome: names("outcome") },
          failed: calls.filter((call) => call.outcome !== "ok").length,
          cached: calls.filter(({ cache = "miss" }) => cache !== "miss").length,
          tokens: calls.reduce(
            (sum, call) => sum + call.usage.inputTokens + call.usage.outputTokens,
            0,
          ),
          costUsd: calls.reduce((sum, call) => sum + call.costUsd, 0),
          unpriced: calls.some((call) => call.unpriced),
        };
      },
    ),
    "models/call": read(z.object({ id: z.string() }), async ({ id }) => {
      const [call] = await readModelCalls(mesh, { id });
      if (call) {
        const name = call.graph && liveAssistant(mesh, call.graph);
        return { ...call, chat: name ? { name, ...conversationAt(call.thread!) } : undefined };
      }
      throw new MeshError(
        "INVALID_INPUT",
        `The log has no call ${quote(id)}, or keeps it no longer.`,
      );
    }),
    "models/usage": read(z.object({ day: text, page: pageNumber }), async ({ day, page }) =>
      paged((await usage.exists?.()) ? await readUsage(usage, day) : [], page),
    ),
    "models/budgets": read(
      z.object({ exhausted: z.boolean().optional(), page: pageNumber }),
      async ({ exhausted, page }) =>
        paged(
          (await allBudgets()).filter((one) => one.exhausted || !exhausted),
          page,
        ),
    ),
    "models/breakers": read(
      z.object({ open: z.boolean().optional(), page: pageNumber }),
      async ({ open, page }) =>
        paged(
          (await readHealth(mesh)).filter(
            ({ breaker, locked }) => breaker !== "closed" || locked !== undefined || !open,
          ),
          page,
        ),
    ),
    "models/set-budget": write(
      Budget.extend({ usd: amount, tokens: amount }).refine(
        (one) => (one.usd ?? one.tokens) !== undefined,
        "expected dollars, tokens or both",
      ),
      ({ name }) => name,
      async ({ name, usd, tokens }) => {
        await setBudget(budgets, name, defined({ usd, tokens }));
        kept = undefined;
      },
    ),
    "models/release-budget": write(
      Budget,
      ({ name }) => name,
      async ({ name }) => {
        await releaseBudget(budgets, name);
        kept = undefined;
      },
    ),
    "models/close-breaker": write(
      z.object({ model: z.string(), key: z.string() }),
      ({ model }) => model,
      (which) => closeBreaker(mesh, which),
    ),
  };
}

/** Lists budgets, exhausted ones first. Budgets of single requests are left out, because they concern only their callers. */
async function budgetRows(bucket: Bucket) {
  const reports = (await bucket.exists?.()) ? await listBudgets(bucket) : [];
  const rows = await Promise.all(
    reports
      .filter(({ name }) => !name.startsWith("request:"))
      .map(async (report) => {
        const { name, limit, spent, held, period } = report;
        const used = Math.min(
          1,
          Math.max(spent.nanoUsd / limit.nanoUsd || 0, spent.tokens / limit.tokens || 0),
        );
        return {
          name,
          limit: plain(limit),
          spent: plain(spent),
          held: plain(held),
          used,
          period,
          exhausted: await isExhausted(bucket, report),
        };
      }),
  );
  return rows.toSorted((a, b) => Number(b.exhausted) - Number(a.exhausted) || b.used - a.used);
}

function plain({ nanoUsd, tokens }: Amount): { usd?: number; tokens?: number } {
  return {
    ...(nanoUsd < Infinity && { usd: nanoUsd / 1e9 }),
    ...(tokens < Infinity && { tokens }),
  };
}
