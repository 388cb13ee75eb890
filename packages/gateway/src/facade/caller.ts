import {
  MeshError,
  forTenant,
  quote,
  toJson,
  toMeshError,
  toMs,
  type CapabilityDescription,
  type Duration,
} from "@plexus/core";
import type { CallOptions as MeshCallOptions } from "@plexus/mesh";
import { Disclosed, Refusal, logged } from "../base/errors.ts";
import { CallerAssistants, asAgent } from "./assistants.ts";
import { CallerInbox } from "./inbox.ts";
import { CallerModels } from "./models.ts";
import type { OfferedAgent } from "./offer.ts";
import { Authorizer, type Identity, type Shared } from "./authorizer.ts";
import { CallerStates } from "./states.ts";
import { CallerTasks } from "./tasks.ts";
import { assertOwnKey, keyedStore } from "./tenancy.ts";
import { CallerTopics } from "./topics.ts";

export interface CallOptions {
  readonly signal?: AbortSignal | undefined;
  /** The call's timeout, capped at `limits.call`. Default: the contract's timeout. */
  readonly timeout?: Duration | undefined;
  /**
   * An idempotency key. A durable capability then runs as a task, and a command or a run happens once. Refused if a repeat would run twice.
   */
  readonly key?: string | undefined;
}

/** Yields the chunks of a streaming call, whose final answer is `result`. Leaving the loop cancels the handler. */
export interface CallerStream extends AsyncIterable<unknown> {
  readonly result: Promise<unknown>;
}

/** One outside caller's view of the mesh, and the only access that a protocol has on the caller's behalf. All values are JSON. */
export class Caller {
  readonly identity: Identity;
  /** A subject token that identifies this caller at all gateways. */
  readonly owner: string;
  /** The caller's name in the audit trail. */
  readonly actor: string;
  readonly assistants: CallerAssistants;
  readonly tasks: CallerTasks;
  readonly topics: CallerTopics;
  readonly states: CallerStates;
  readonly inbox: CallerInbox;
  readonly models: CallerModels;
  readonly #authorizer: Authorizer;
  readonly #views = new Map<string, Caller>();
  #listed: { readonly version: number; readonly agents: OfferedAgent[] } | undefined;
  #all: { readonly of: unknown; readonly agents: OfferedAgent[] } | undefined;

  constructor(shared: Shared, identity: Identity, view?: readonly string[]) {
    this.#authorizer = new Authorizer(shared, identity, view);
    this.identity = identity;
    this.owner = this.#authorizer.owner;
    this.actor = this.#authorizer.actor;
    this.assistants = new CallerAssistants(this.#authorizer);
    this.tasks = new CallerTasks(this.#authorizer);
    this.topics = new CallerTopics(this.#authorizer);
    this.inbox = new CallerInbox(this.#authorizer);
    this.models = new CallerModels(this.#authorizer);
    this.states = new CallerStates(this.#authorizer);
  }

  /** Returns the same caller, restricted to the agents of one named set in the gateway's `views` option. */
  view(name: string): Caller {
    const { shared } = this.#authorizer;
    const { views } = shared.settings;
    if (!Object.hasOwn(views, name))
      throw new Refusal(404, "INVALID_INPUT", `There is no view ${quote(name)}.`);
    if (!this.#views.has(name))
      this.#views.set(name, new Caller(shared, this.identity, views[name]));
    return this.#views.get(name)!;
  }

  /** The live agents that the caller may use. Returns the same array until the catalog changes, so it can key a WeakMap cache. */
  agents(): readonly OfferedAgent[] {
    const { catalog } = this.#authorizer.shared;
    if (this.#listed?.version !== catalog.version) {
      this.#listed = {
        version: catalog.version,
        agents: catalog.list().flatMap((one) => this.#authorizer.sees(one) ?? []),
      };
    }
    return this.#listed.agents;
  }

  /** {@link agents}, followed by the assistants whose names no agent has. Returns the same array until the catalog changes. */
  agentsAndAssistants(): readonly OfferedAgent[] {
    const agents = this.agents();
    if (this.#all?.of !== agents) {
      const taken = new Set(agents.map(({ name }) => name));
      const assistants = this.assistants.list().filter(({ name }) => !taken.has(name));
      this.#all = { of: agents, agents: [...agents, ...assistants.map(asAgent)] };
    }
    return this.#all.agents;
  }

  /** Finds an assistant in {@link agentsAndAssistants} by name, waiting for the catalog if the assistant has just joined. */
  async assistant(name: string): Promise<OfferedAgent | undefined> {
    if (!(await this.assistants.has(name))) return undefined;
    return this.agentsAndAssistants().find((one) => one.name === name && one.kind === "assistant");
  }

  /** Finds an agent by name, even if all its instances have left. */
  agent(name: string): OfferedAgent | undefined {
    return this.#authorizer.sees(this.#authorizer.shared.catalog.get(name));
  }

  /** The error for an agent or assistant that is live but whose contract has not arrived yet. Undefined in all other cases. */
  unready(name: string): Refusal | undefined {
    return this.#authorizer.unready(name);
  }

  /** Describes a capability that the caller may use. Rejects with `NO_AGENT` or `NO_CAPABILITY`. */
  async capability(agent: string, name: string): Promise<CapabilityDescription> {
    const offer =
      this.#authorizer.find(agent, name) ?? (await this.#authorizer.demand(agent, name));
    return offer.described.capabilities[name]!;
  }

  async call(
    agent: string,
    capability: string,
    input: unknown,
    options: CallOptions = {},
  ): Promise<unknown> {
    const authorizer = this.#authorizer;
    const offer =
      authorizer.find(agent, capability) ?? (await authorizer.demand(agent, capability));
    const { key } = options;
    const target = `${agent}.${capability}`;
    const entityKey = (input as { key?: unknown } | null)?.key;
    if (offer.described.kind === "entity" && typeof entityKey === "string")
      assertOwnKey(this.identity, keyedStore("entity", agent), entityKey);
    if (key === undefined && offer.tasksOnly?.has(capability))
      return this.#callAsTask(agent, capability, input, options);
    if (key !== undefined && offer.agent) {
      const { durable, idempotent } = offer.described.capabilities[capability]!;
      if (durable) {
        const task = await this.tasks.submit(agent, capability, input, { key });
        return this.tasks.result(task, this.#bounded(options));
      }
      if (!idempotent) {
        const text = `${target} is neither durable nor idempotent, so a repeated call would run twice. Call it without an idempotency key.`;
        throw new MeshError("INVALID_INPUT", text);
      }
    }
    const end = authorizer.begin("call", target);
    let outcome = "ok";
    try {
      const id = key === undefined ? undefined : authorizer.ownKey(key);
      const call = () => offer.call(capability, input, this.#bounded(options), id);
      return toJson(await forTenant(this.identity.tenant, call)) ?? null;
    } catch (error) {
      outcome = toMeshError(error).code;
      throw logged(authorizer.inTermsOf(key, error), authorizer.shared.mesh.log);
    } finally {
      end(outcome);
    }
  }

  /** Starts a streaming call. Rejects if the gateway refuses the call; the agent's errors are thrown during iteration. */
  async stream(
    agent: string,
    capability: string,
    input: unknown,
    options: Omit<CallOptions, "key"> = {},
  ): Promise<CallerStream> {
    const authorizer = this.#authorizer;
    const offer = await authorizer.demand(agent, capability);
    const target = `${agent}.${capability}`;
    const { streaming, timeoutMs = authorizer.shared.settings.limits.call } =
      offer.described.capabilities[capability]!;
    if (!offer.agent || !streaming)
      throw new MeshError("INVALID_INPUT", `${target} does not stream. Call it.`);
    const ended = authorizer.begin("call", target);
    try {
      const stream = forTenant(this.identity.tenant, () =>
        offer.agent!.stream(capability, input, { timeout: timeoutMs, ...this.#bounded(options) }),
      );
      let failure: unknown; // the result and the chunks fail with one error, which is logged once
      const fail = (error: unknown): never => {
        throw (failure ??= logged(error, authorizer.shared.mesh.log));
      };
      const result = stream.result.then((value) => toJson(value) ?? null, fail);
      result.then(
        () => ended("ok"),
        (error: unknown) => ended(toMeshError(error).code),
      );
      return {
        result,
        async *[Symbol.asyncIterator]() {
          try {
            for await (const chunk of stream) yield toJson(chunk) ?? null;
          } catch (error) {
            fail(error);
          }
        },
      };
    } catch (error) {
      ended(toMeshError(error).code);
      throw error;
    }
  }

  /** True if the caller's session token was revoked, in which case its open requests must end. */
  isRevoked(): Promise<boolean> {
    return this.#authorizer.isRevoked();
  }

  /** Counts an action that a protocol performs itself against the rate limit, and audits it as `gateway.<action>`. */
  admit(action: string, target: string): void {
    this.#authorizer.count();
    this.#authorizer.audit(action, target);
  }

  /** Counts a protocol's open request against the rate limit and `limits.open`, until the returned function is called. */
  hold(): () => void {
    return this.#authorizer.hold();
  }

  /** Runs a call as a task. Like any call, the task ends if its caller leaves, its timeout expires or it asks a person. */
  async #callAsTask(
    agent: string,
    capability: string,
    input: unknown,
    options: CallOptions,
  ): Promise<unknown> {
    const { mesh, settings } = this.#authorizer.shared;
    const ms = Math.ceil(toMs(this.#bounded(options).timeout ?? settings.limits.call));
    const late = AbortSignal.timeout(ms);
    const signal = AbortSignal.any(options.signal ? [options.signal, late] : [late]);
    const task = await this.tasks.submit(agent, capability, input);
    try {
      for await (const { state, result } of this.tasks.watch(task, { signal })) {
        if (state === "completed") return result;
        if (state !== "input_required") continue;
        const text = `${agent}.${capability} asks a person, and only a task can wait for that. Submit it instead of calling it.`;
        throw new MeshError("INPUT_REQUIRED", text, { retryable: false });
      }
    } catch (error) {
      await mesh.tasks.get(task.id, task).cancel();
      throw late.aborted
        ? new Disclosed("TIMEOUT", `${agent}.${capability} has not answered within ${ms} ms.`)
        : error;
    }
    return this.tasks.result(task.id);
  }

  #bounded({ signal, timeout }: CallOptions): MeshCallOptions {
    const options: { -readonly [K in keyof MeshCallOptions]: MeshCallOptions[K] } = {
      detached: true,
      longestMs: this.#authorizer.shared.settings.limits.call,
    };
    if (signal) options.signal = signal;
    if (this.identity.budget) options.budget = this.identity.budget;
    if (timeout !== undefined)
      options.timeout = Math.min(toMs(timeout), this.#authorizer.shared.settings.limits.call);
    return options;
  }
}
