import { MeshError, toMs } from "@plexus/core";
import {
  environmentGroups,
  guessInput,
  openModels,
  resolveGroups,
  type CallOptions,
  type GroupSpec,
  type Models,
} from "@plexus/llm";
import type { Caller } from "../facade/caller.ts";
import type { Edge, Exchange } from "../server/edge.ts";
import { EventStream } from "../server/event-stream.ts";
import { SENT, sendJson, signalOf } from "../server/exchange.ts";
import { Accounts } from "./accounts.ts";
import { askOf } from "./ask.ts";
import { AnswerConstraints } from "./constraints.ts";
import type { Chat } from "./dialect.ts";
import { embeddingsOf, readEmbeddings } from "./embeddings.ts";
import { callerFailure } from "./failures.ts";
import { MetadataSealer } from "./metadata-sealer.ts";
import type { ModelOptions } from "./options.ts";
import { Replier } from "./reply.ts";

type Options = Omit<ModelOptions, "groups"> & { readonly groups: Record<string, GroupSpec> };

/** The groups of models that a gateway serves at `/v1`. */
export class ModelGroups {
  readonly #edge: Edge;
  readonly #options: Options;
  readonly #llm: Models;
  readonly #accounts: Accounts;
  readonly #running = new Set<Promise<unknown>>();

  /** Opens the model groups, which close with the gateway. Rejects with `INVALID_CONTRACT`. */
  static async open(edge: Edge, given: ModelOptions): Promise<ModelGroups> {
    const { mesh } = edge;
    const { env } = process;
    const options = {
      ...given,
      groups: given.groups ? resolveGroups(given.groups, env) : environmentGroups(env),
    };
    const { wait: _, cache, ...settings } = options;
    const llm = await openModels({ ...settings, cache: cache || {}, fleet: mesh });
    for (const group of Object.keys(options.groups)) {
      if (llm.quote(group, { inputTokens: 1, outputTokens: 1 }).usd === undefined)
        mesh.log.warn(
          { group },
          "a price in this group is unknown, so budgets in dollars refuse it: give its deployments a price",
        );
    }
    return new ModelGroups(edge, options, llm);
  }

  private constructor(edge: Edge, options: Options, llm: Models) {
    this.#edge = edge;
    this.#options = options;
    this.#llm = llm;
    this.#accounts = new Accounts(edge.mesh);
    edge.onClose(async () => {
      await Promise.allSettled(this.#running); // streams that closing has cut off are charged, too
      await llm[Symbol.asyncDispose]();
    });
  }

  /** Whether there is such a group, and the caller may ask it. */
  offers(caller: Caller, group: string): boolean {
    return Object.hasOwn(this.#options.groups, group) && caller.models.mayAsk(group);
  }

  /** The groups that a caller may chat with, which excludes the group `embedding`. */
  names(caller: Caller): string[] {
    return Object.keys(this.#options.groups).filter(
      (one) => one !== "embedding" && this.offers(caller, one),
    );
  }

  /** Answers a request for one of {@link names}. */
  complete(c: Exchange, caller: Caller, chat: Chat, waitMs = Infinity): Promise<Response> {
    return this.#asking(caller, chat.model, () => this.#answer(c, caller, chat, waitMs));
  }

  /** Estimates the input tokens of a request, without contacting a provider. */
  async count(caller: Caller, chat: Chat): Promise<number> {
    return guessInput(await askOf(chat, new MetadataSealer(this.#edge.secrets, caller.owner)));
  }

  /** Answers an embeddings request for a group that the gateway {@link offers}. */
  embed(c: Exchange, caller: Caller, body: unknown, waitMs = Infinity): Promise<Response> {
    const asked = readEmbeddings(body);
    const { model, input, dimensions } = asked;
    return this.#asking(caller, model, async () => {
      const how = await this.#how(c, caller, model, waitMs);
      // Add an overall timeout, because the model layer applies its timeout to each batch.
      const late = AbortSignal.timeout(Math.ceil(how.timeout));
      const signal = AbortSignal.any([how.signal, late]);
      const made = await this.#llm
        .embed(model, input, { ...how, signal, ...(dimensions && { dimensions }) })
        .catch((error: unknown) => {
          throw late.aborted
            ? new MeshError("TIMEOUT", "Not all texts were embedded in time.")
            : error;
        });
      return sendJson(c, 200, embeddingsOf(asked, made));
    });
  }

  async #asking(caller: Caller, group: string, work: () => Promise<Response>): Promise<Response> {
    const running = caller.models.asking(group, work);
    this.#running.add(running);
    try {
      return await running;
    } catch (error) {
      throw callerFailure(error, group, this.#edge.mesh.log);
    } finally {
      this.#running.delete(running);
    }
  }

  /** The call options that set a request's budgets, timeout and abort signal. */
  async #how(c: Exchange, caller: Caller, group: string, waitMs: number) {
    const { call } = this.#edge.settings.limits;
    const { timeout = call } = this.#options.groups[group]!;
    return {
      ...(await this.#accounts.budgetScopeOf(caller)),
      signal: signalOf(c),
      wait: this.#options.wait,
      timeout: Math.min(toMs(timeout), call, waitMs, caller.identity.budget?.time ?? Infinity),
    } satisfies CallOptions;
  }

  async #answer(c: Exchange, caller: Caller, chat: Chat, waitMs: number): Promise<Response> {
    const { model } = chat;
    const { secrets, mesh } = this.#edge;
    const sealer = new MetadataSealer(secrets, caller.owner);
    const constraints = new AnswerConstraints(chat);
    const reply = new Replier(chat, constraints, sealer);
    const ask = await askOf(chat, sealer);
    const how = {
      ...(await this.#how(c, caller, model, waitMs)),
      ...this.#caching(c, caller, chat),
    };
    const checked = () =>
      this.#llm.generate(model, ask, {
        ...how,
        check: (said) => constraints.problem(said) ?? true,
      });
    if (!chat.stream) return sendJson(c, 200, await reply.whole(await checked()));
    const isWhole = constraints.whole || (this.#options.groups[model]!.cheapFirst && ask.tools);
    await new EventStream(c).pour(
      reply.frames(isWhole ? checked() : this.#llm.stream(model, ask, how)),
      (error) => chat.writer.failed(callerFailure(error, model, mesh.log)),
      () => chat.writer.waiting?.(),
    );
    return SENT;
  }

  /** Scopes the cache to the caller by default. A hit is fast and free, so it would reveal another caller's request. */
  #caching(c: Exchange, { owner }: Caller, { user, stream, model }: Chat): CallOptions {
    const { cache } = this.#options;
    const fresh = /no-(cache|store)/i.test(c.env.incoming.headers["cache-control"] ?? "");
    if (!cache || fresh || stream) return { cache: false };
    return { cacheScope: JSON.stringify(["gateway", model, cache.shared || owner, user]) };
  }
}
