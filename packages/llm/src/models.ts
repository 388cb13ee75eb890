import {
  assertKnownKeys,
  jsonDigest,
  MeshError,
  isMeshError,
  toolBan,
  currentWork,
} from "@plexus/core";
import type { z } from "zod";
import {
  MODELS_OPTIONS,
  type Models,
  type ModelsOptions,
  type ObjectOptions,
} from "./models-api.ts";
import { interception, namesMcpServers } from "./call-interceptor.ts";
import { ofFinalAnswers } from "./answers/check.ts";
import { CheckedRoute } from "./routing/checked-route.ts";
import { hasLinkedFile } from "./base/attachments.ts";
import { outageWarner } from "./base/call-time.ts";
import { quoteOf, type Quote } from "./routing/quote.ts";
import { AnswerStream } from "./routing/answer-stream.ts";
import {
  toRequest,
  type Answer,
  type AnswerCheck,
  type Ask,
  type CallOptions,
} from "./answers/answer.ts";
import { abortFailure } from "./resilience/attempt.ts";
import { Budgets } from "./spending/budgets.ts";
import { budgetBucket } from "./spending/budget-admin.ts";
import { checkBudgets } from "./spending/budget-limits.ts";
import { EMBEDDING, embedAll, type VectorAnswer } from "./answers/embeddings.ts";
import { Ranker } from "./memory/ranker.ts";
import { Cache } from "./answers/cache.ts";
import { openCallLog, type CallLog, type CallsOfThread } from "./calls/call-log.ts";
import { Refusals } from "./spending/exhaustion.ts";
import { checkNumber } from "./base/check-number.ts";
import { OpenGroups } from "./routing/open-groups.ts";
import { groupsOf } from "./routing/environment.ts";
import { Failure } from "./base/failure.ts";
import { newMember, type Fleet } from "./base/fleet.ts";
import { checkGroups, type Group } from "./routing/group.ts";
import { Health } from "./resilience/health.ts";
import { LlmMetrics } from "./routing/metrics.ts";
import { localFleet } from "./base/local-fleet.ts";
import { silentLog, type Log } from "./base/log.ts";
import type { ModelReply, ModelRequest } from "./base/model.ts";
import { sorted } from "./answers/misplaced.ts";
import { ownPrices } from "./providers/prices/own-prices.ts";
import { OutageWaits } from "./resilience/outage-waits.ts";
import { Route, type Check } from "./routing/route.ts";
import { JsonForm, repairRequest } from "./answers/structured.ts";
import { UsageMeter } from "./routing/metering.ts";
import { runTools, type LoopAnswer, type LoopAsk, type LoopOptions } from "./tools/loop.ts";
import { idleBudgets } from "./spending/idle-budgets.ts";
import { UsageLedger } from "./spending/usage-ledger.ts";
import { beginCall, type CallServices, type OpenCall } from "./begin-call.ts";

export type { Models, ModelsOptions, ObjectOptions };

const ONE_TOKEN = { inputTokens: 1, outputTokens: 1 };

/**
 * Opens the model layer, which calls language models with retries, fallbacks and budgets. With a mesh as `fleet`, all processes
 * share budgets and rate limits. Rejects with `INVALID_CONTRACT`, or with `NOT_CONNECTED` while the broker is away.
 *
 * @example
 * ```ts
 * import { connect } from "plexus";
 * import { openModels } from "plexus/llm";
 *
 * await using mesh = await connect();
 * await using llm = await openModels({ fleet: mesh, model: "anthropic/claude-haiku-4-5" });
 * const { text } = await llm.generate("clerk", "Greet a customer.");
 * ```
 */
export async function openModels(options: ModelsOptions = {}): Promise<Models> {
  assertKnownKeys("openModels()", options, MODELS_OPTIONS);
  const apart = interception.current && {
    fleet: interception.current.fleet,
    budgets: {},
    calls: false,
  };
  const models = new OpenModels({ ...options, ...apart });
  try {
    await models.open();
  } catch (error) {
    await models[Symbol.asyncDispose]();
    throw error;
  }
  return models;
}

class OpenModels implements Models {
  readonly #options: ModelsOptions;
  readonly #fleet: Fleet;
  readonly #groups: OpenGroups;
  readonly #health: Health;
  readonly #budgets: Budgets;
  readonly #log: Log;
  readonly #usage: UsageLedger;
  readonly #calls: CallLog | undefined;
  readonly #services: CallServices;
  readonly #cache: Cache;
  readonly #metrics: LlmMetrics;
  readonly #route: CheckedRoute;
  #ranker: Ranker | undefined;
  readonly #closing = new AbortController();
  /** Calls in flight. Disposal waits for them, so that their cost is recorded. */
  readonly #running = new Set<Promise<unknown>>();

  constructor(options: ModelsOptions) {
    const { fleet = localFleet() } = options;
    const log = options.log ?? fleet.log ?? silentLog;
    this.#options = options;
    this.#fleet = fleet;
    const { maxTokens } = options;
    const specs = groupsOf(options, process.env);
    checkGroups(specs);
    checkBudgets(options.budgets ?? {});
    checkNumber("INVALID_CONTRACT", "maxTokens", maxTokens, "a whole number, 1 or more");
    this.#calls = openCallLog(fleet, log, options.calls);
    const refusals = new Refusals(budgetBucket(fleet));
    const metrics = new LlmMetrics(fleet);
    this.#metrics = metrics;
    for (const text of idleBudgets(options.budgets ?? {})) log.warn({}, text);
    this.#log = log;
    const member = newMember(fleet);
    this.#health = new Health(fleet, log, member);
    this.#groups = new OpenGroups(specs, options.routes ?? {}, {
      fleet,
      health: this.#health,
      log,
      priced: ownPrices(options.prices),
    });
    const { byName: groups } = this.#groups;
    this.#budgets = new Budgets(
      fleet,
      options.budgets ?? {},
      (alert) => {
        metrics.alert(alert.threshold);
        log.warn(alert, `budget ${alert.budget} is ${Math.round(alert.threshold * 100)} % used`);
        options.onBudgetAlert?.(alert);
      },
      member,
      log,
    );
    this.#usage = UsageLedger.of(fleet, log);
    this.#cache = new Cache(fleet, options.cache ?? {});
    const onOutage = outageWarner(fleet, log);
    const usage = this.#usage;
    const meter = new UsageMeter({ budgets: this.#budgets, metrics, usage, maxTokens, onOutage });
    const route = new Route({
      groups,
      health: this.#health,
      meter,
      onFailedAttempt: options.onFailedAttempt,
      log,
      onOutage,
    });
    this.#route = new CheckedRoute({ route, groups, metrics, usage });
    const { signal: closing } = this.#closing;
    this.#services = {
      fleet,
      groups: this.#groups,
      metrics,
      calls: this.#calls,
      refusals,
      closing,
    };
  }

  async open(): Promise<void> {
    await Promise.all([this.#health.open(), this.#groups.open()]);
  }

  async generate(route: string, asked: Ask | string, given: CallOptions = {}): Promise<Answer> {
    const [ask, options] = sorted(asked, given);
    return this.#ask(route, toRequest(ask), options);
  }

  async object<S extends z.ZodType>(
    route: string,
    question: Omit<Ask, "schema"> & { readonly schema: S },
    given: ObjectOptions<z.output<S>> = {},
  ): Promise<Answer & { readonly object: z.output<S> }> {
    const [{ schema, ...rest }, { check: own, ...options }] = sorted(question, given);
    const form = new JsonForm(schema, "The object");
    const request = { ...toRequest(rest), schema: form.schema };
    const checking: Check = (reply) => {
      const checked = form.readText(reply.text);
      if ("value" in checked) return undefined;
      return { ...checked, repair: repairRequest(request, reply, checked.problem) };
    };
    const check: AnswerCheck = (said, asked) => {
      const read = form.readText(said.text);
      return "value" in read
        ? own!({ ...said, object: read.value as z.output<S> }, asked)
        : read.problem;
    };
    const answer = await this.#ask(route, request, { ...options, ...(own && { check }) }, checking);
    const checked = form.readText(answer.text);
    if ("value" in checked) return { ...answer, object: checked.value as z.output<S> };
    throw new MeshError("INVALID_OUTPUT", `A cached answer does not match: ${checked.problem}`);
  }

  stream(route: string, asked: Ask | string, given: CallOptions = {}): AnswerStream {
    const [ask, options] = sorted(asked, given);
    const request = toRequest(ask);
    const group = this.#groups.of(route);
    return new AnswerStream((left) => {
      const signal = options.signal ? AbortSignal.any([options.signal, left]) : left;
      const { call, end } = this.#call(route, group, request, { ...options, signal });
      const running = Promise.withResolvers<void>();
      this.#running.add(running.promise);
      const ended = (answer: Answer | undefined, error: unknown): void => {
        this.#running.delete(running.promise);
        running.resolve();
        end(answer, error);
      };
      const open = () => this.#route.stream({ group, request, call, check: options.check });
      const parts =
        OutageWaits.of(call.time.work, options, call.signal)?.stream(open, call.time) ?? open();
      const opening = toolBan.refuseModel?.() ?? this.#groups.ready(group);
      return { call, parts: opening ? after(opening, parts) : parts, ended, relay: request.relay };
    });
  }

  get embeds(): boolean {
    return this.#groups.has(EMBEDDING);
  }

  embed(route: string, texts: readonly string[], given: Parameters<Models["embed"]>[2] = {}) {
    const { dimensions, ...options } = given;
    return embedAll(texts, dimensions, async (request) => {
      const got = await this.#ask(route, request, options);
      const model =
        this.#groups.deployments.find(({ id }) => id === got.model)?.spec.model ?? got.model;
      return { ...got, model };
    });
  }

  rank(query: string, texts: readonly string[], options: CallOptions = {}): Promise<number[]> {
    return (this.#ranker ??= new Ranker(this, this.#log)).rank(query, texts, options);
  }

  groupFor(...own: Parameters<OpenGroups["own"]>): string {
    return this.#groups.own(...own);
  }

  openBeside(...[model, fleet]: Parameters<NonNullable<Models["openBeside"]>>): Promise<Models> {
    const { groups: _, routes: __, ...settings } = this.#options;
    return openModels({ ...settings, model, fleet: settings.budgets ? this.#fleet : fleet });
  }

  cachesPrompts(route: string): boolean {
    return this.#groups.of(route).deployments.some((one) => one.cachesPrompts);
  }

  bindsThinking(route: string): boolean {
    return this.#groups.of(route).deployments.some((one) => one.bindsThinking);
  }

  contextOf(route: string): number | undefined {
    return this.#groups.contextOf(route);
  }

  async eraseCalls(calls: CallsOfThread): Promise<void> {
    await this.#calls?.erase(calls);
  }

  quote(...[route, tokens]: Parameters<Models["quote"]>): Quote {
    return quoteOf(this.#groups.byName, this.#groups.of(route), tokens);
  }

  run(route: string, asked: LoopAsk, more: LoopOptions = {}): Promise<LoopAnswer> {
    const [ask, given] = sorted(asked, more);
    const options = given.check ? { ...given, check: ofFinalAnswers(given.check) } : given;
    // Abort the loop when its handler ends, so that a late approval cannot run a tool.
    const handling = this.#fleet.handling?.();
    const { audit } = this.#fleet;
    if (handling === undefined) return runTools(this, route, ask, options, audit);
    const signals = [handling.signal, ...(options.signal ? [options.signal] : [])];
    return runTools(this, route, ask, { ...options, signal: AbortSignal.any(signals) }, audit);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closing.abort(new Failure("aborted", "the model layer is closing."));
    await Promise.allSettled(this.#running);
    await Promise.allSettled([
      this.#groups.close(),
      this.#cache.settle(),
      this.#budgets.close(),
      this.#usage.flush(),
      this.#calls?.flush(),
      this.#health.close(),
    ]);
  }

  async #ask(
    route: string,
    request: ModelRequest,
    options: CallOptions,
    checking?: Check,
  ): Promise<VectorAnswer> {
    if (toolBan.refuseModel) return toolBan.refuseModel();
    const ask = () => this.#askNow(route, request, options, checking);
    const asked =
      interception.current?.ask([this.quote(route, ONE_TOKEN), request], ask) ??
      OutageWaits.of(currentWork(), options, this.#closing.signal)?.answer(ask) ??
      ask();
    this.#running.add(asked);
    try {
      return await asked;
    } finally {
      this.#running.delete(asked);
    }
  }

  async #askNow(
    route: string,
    request: ModelRequest,
    options: CallOptions,
    checking: Check | undefined,
  ): Promise<VectorAnswer> {
    const group = this.#groups.of(route);
    const { call, end } = this.#call(route, group, request, options);
    const question = { group, request, call, check: options.check, form: checking };
    const ask = () => this.#route.generate(question);
    try {
      const opening = this.#groups.ready(group);
      if (opening) await opening;
      const isRepeatable = request.temperature === 0 && !request.messages.some(hasLinkedFile);
      const cacheable = !interception.current && (options.cache ?? isRepeatable);
      let found: { reply: ModelReply; model: string };
      let cache: Answer["cache"];
      if (cacheable) {
        const tenant = options.cache === "shared" ? undefined : call.scope.tenant;
        const key = this.#cacheKey(group, request, { tenant, cacheScope: options.cacheScope });
        const cached = await this.#cache.get(key, ask, {
          time: call.time,
          signal: call.signal,
          keeps: ({ reply }) => reply.finishReason !== "other", // the reply may be incomplete
        });
        ({ value: found, outcome: cache } = cached);
        // The call that cached this answer may have used a different check.
        if (cache !== "miss" && (await this.#route.problem(question, found)) !== undefined)
          [found, cache] = [await ask(), "miss"];
        this.#metrics.cache(cache);
      } else found = await ask();
      const answer = { ...call.cost.answer(found.reply, found.model), ...(cache && { cache }) };
      end(answer);
      request.relay?.hear(found.reply.relayed ?? []);
      return found.reply.vectors ? { ...answer, vectors: found.reply.vectors } : answer;
    } catch (error) {
      const gone = call.signal.aborted && !isMeshError(error) ? abortFailure(call.signal) : error;
      const told = gone instanceof Failure ? gone.toMeshError(group.name) : gone;
      end(undefined, told);
      throw told;
    }
  }

  /** The key covers all the group's models, because interchangeable models may share cached answers. */
  #cacheKey(group: Group, request: ModelRequest, scope: object): string {
    const all = [...group.deployments, ...(this.#groups.strong(group)?.deployments ?? [])];
    const models = all.map(({ spec: { provider, model, sdkModel, providerOptions } }) =>
      providerOptions || sdkModel
        ? [sdkModel?.provider ?? provider, model, providerOptions]
        : [provider, model],
    );
    return jsonDigest({ models, request, ...scope });
  }

  #call(route: string, group: Group, request: ModelRequest, options: CallOptions): OpenCall {
    if (interception.current && namesMcpServers(request, this.#groups.reachable(group)))
      interception.current.refuseMcpServers();
    options = interception.current?.options(this.quote(route, ONE_TOKEN), options) ?? options;
    return beginCall(this.#services, route, group, request, options);
  }
}

async function* after<T>(opening: Promise<unknown>, parts: AsyncGenerator<T>): AsyncGenerator<T> {
  await opening;
  yield* parts;
}
