import { usd } from "../base/amount.ts";
import type { CacheOutcome } from "../answers/cache.ts";
import { FAILURES } from "../base/failure.ts";
import type { Fleet } from "../base/fleet.ts";
import type { Usage } from "../base/model.ts";
import type { SavingsRow } from "../spending/savings.ts";

const SECONDS = [0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 20, 30, 60, 120];
/** The outcomes of attempts for which the provider or its account is to blame, and not the request. */
const OF_PROVIDER = new Set(
  Object.entries(FAILURES)
    .filter(([kind, { locks, breaker }]) => locks || breaker === "failure" || kind === "rateLimit")
    .map(([kind]) => kind),
);

/** The model layer's metrics. Label values are names from the configuration, or come from fixed sets. */
export class LlmMetrics {
  readonly #calls;
  readonly #attempts;
  readonly #failing;
  readonly #duration;
  readonly #tokens;
  readonly #cost;
  readonly #promptCache;
  readonly #promptCacheCost;
  readonly #unpriced;
  readonly #cheapFirst;
  readonly #cheapFirstCost;
  readonly #cache;
  readonly #alerts;

  constructor({ meter }: Fleet) {
    this.#calls = meter.counter("plexus_llm_calls_total", "Calls by outcome (ok or a code)", [
      "group",
      "outcome",
    ]);
    this.#attempts = meter.counter(
      "plexus_llm_attempts_total",
      "Attempts at a deployment by outcome (ok or how it failed)",
      ["model", "outcome"],
    );
    this.#failing = meter.gauge(
      "plexus_llm_provider_failing",
      "1 from a failure of a deployment's provider until its next answer",
      ["model"],
    );
    this.#duration = meter.histogram(
      "plexus_llm_attempt_duration_seconds",
      "From asking a deployment to its answer",
      ["model"],
      SECONDS,
    );
    this.#tokens = meter.counter("plexus_llm_tokens_total", "Tokens charged", ["model", "kind"]);
    this.#cost = meter.counter("plexus_llm_cost_usd_total", "US dollars charged", ["model"]);
    this.#promptCache = meter.counter(
      "plexus_llm_prompt_cache_tokens_total",
      "Input tokens in the provider's cache: read, written",
      ["model", "kind"],
    );
    this.#promptCacheCost = meter.counter(
      "plexus_llm_prompt_cache_usd_total",
      "US dollars by which the provider's cache has changed the cost of attempts: saved, extra",
      ["model", "kind"],
    );
    this.#unpriced = meter.counter("plexus_llm_unpriced_total", "Attempts whose cost is unknown", [
      "model",
    ]);
    this.#cheapFirst = meter.counter(
      "plexus_llm_cheap_first_total",
      "Calls under the policy cheapFirst: cheap, escalated",
      ["group", "outcome"],
    );
    this.#cheapFirstCost = meter.counter(
      "plexus_llm_cheap_first_usd_total",
      "US dollars of these calls: paid, strong_only",
      ["group", "kind"],
    );
    this.#cache = meter.counter(
      "plexus_llm_cache_total",
      "Calls that may be cached: hit, miss, shared",
      ["outcome"],
    );
    this.#alerts = meter.counter("plexus_llm_budget_alerts_total", "Thresholds crossed", [
      "threshold",
    ]);
  }

  call(group: string, outcome: string): void {
    this.#calls.with({ group, outcome }).value++;
  }

  attempt(model: string, outcome: string, ms: number): void {
    this.#attempts.with({ model, outcome }).value++;
    if (outcome === "ok" || OF_PROVIDER.has(outcome))
      this.#failing.with({ model }).value = Number(outcome !== "ok");
    this.#duration.with({ model }).observe(ms / 1_000);
  }

  charge(model: string, usage: Usage, nanoUsd: number, unpriced: boolean): void {
    this.#tokens.with({ model, kind: "input" }).value += usage.inputTokens;
    this.#tokens.with({ model, kind: "output" }).value += usage.outputTokens;
    const { cachedTokens, cacheWriteTokens, cacheSavedUsd } = usage;
    if (cachedTokens) this.#promptCache.with({ model, kind: "read" }).value += cachedTokens;
    if (cacheWriteTokens)
      this.#promptCache.with({ model, kind: "written" }).value += cacheWriteTokens;
    if (cacheSavedUsd) {
      const kind = cacheSavedUsd > 0 ? "saved" : "extra";
      this.#promptCacheCost.with({ model, kind }).value += Math.abs(cacheSavedUsd);
    }
    if (unpriced) this.#unpriced.with({ model }).value++;
    if (!unpriced || nanoUsd > 0) this.#cost.with({ model }).value += usd(nanoUsd);
  }

  cheapFirst({ group, escalated, unpricedCalls, nanoUsd, strongNanoUsd }: SavingsRow): void {
    this.#cheapFirst.with({ group, outcome: escalated ? "escalated" : "cheap" }).value++;
    if (unpricedCalls > 0) return;
    this.#cheapFirstCost.with({ group, kind: "paid" }).value += usd(nanoUsd);
    this.#cheapFirstCost.with({ group, kind: "strong_only" }).value += usd(strongNanoUsd);
  }

  cache(outcome: CacheOutcome): void {
    this.#cache.with({ outcome }).value++;
  }

  alert(threshold: number): void {
    this.#alerts.with({ threshold: String(threshold) }).value++;
  }
}
