import type * as Catalogue from "@pydantic/genai-prices";
import type { Fleet } from "../base/fleet.ts";
import type { Log } from "../base/log.ts";
import { tidy } from "../providers/check-deployment.ts";
import type { DeploymentSpec } from "../providers/families/deployment-spec.ts";
import { contextWindow } from "../providers/prices/price-list.ts";
import { withCachePrices } from "../providers/prices/price.ts";
import { RateLimit } from "../spending/rate-limit.ts";
import { Deployment } from "./deployment.ts";
import { chain, checkGroups, toGroup, type Group, type GroupSpec } from "./group.ts";
import type { Health } from "../resilience/health.ts";
import { isModelName, modelNameHint, toDeployment } from "./model-names.ts";
import { ModelPause } from "./model-pause.ts";
import { invalid } from "../base/invalid.ts";

interface Parts {
  readonly fleet: Fleet;
  readonly health: Health;
  readonly log: Log;
  /** Adds the price from the user's own price list to a deployment. */
  readonly priced: (spec: DeploymentSpec) => DeploymentSpec;
}

/** Limits and price for a model object that another framework's agent supplies. They mean the same as in a deployment. */
export type OwnLimits = Pick<
  DeploymentSpec,
  "rpm" | "tpm" | "concurrency" | "queue" | "timeout" | "breaker" | "price"
>;

/** The groups of a model layer, with their deployments. A model's name becomes a group when it is first used. */
export class OpenGroups {
  readonly byName = new Map<string, Group>();
  readonly deployments: Deployment[] = [];
  readonly #parts: Parts;
  readonly #routes: Readonly<Record<string, string>>;
  /** Deployments that are not ready yet, each with the promise of its opening once that has begun. */
  readonly #unready = new Map<Deployment, Promise<void> | undefined>();
  readonly #contexts = new Map<Group, number | undefined>();
  #catalogue: typeof Catalogue | undefined;
  #warned = false;

  /** Expects groups that are already validated. Throws `INVALID_CONTRACT` for a named model that cannot work. */
  constructor(
    specs: Readonly<Record<string, GroupSpec>>,
    routes: Readonly<Record<string, string>>,
    parts: Parts,
  ) {
    this.#parts = parts;
    this.#routes = routes;
    for (const [name, spec] of Object.entries(specs)) this.#add(name, spec);
    const named = Object.values(specs).flatMap(({ fallback = [], cheapFirst }) =>
      fallback.concat(cheapFirst?.strong ?? []),
    );
    for (const name of [...named, ...Object.values(routes)]) this.#find(name);
  }

  /** Whether a route (the first argument of a model call) has a model group of its own, rather than using the default group. */
  has(route: string): boolean {
    return this.byName.has(this.#routes[route] ?? route);
  }

  /** The group that a route uses. Throws `INVALID_CONTRACT`. Wait for {@link ready} before asking it. */
  of(route: string): Group {
    const name =
      this.#routes[route] ??
      (this.byName.has(route) || this.#namesModel(route) ? route : "default");
    const group = this.#find(name);
    if (group !== undefined) return group;
    const known = [...this.byName.keys()].join(", ") || "none";
    const slashed = [name, route].find((one) => one.includes("/"));
    throw invalid(
      `Route ${route} has no models: there is no group ${name}, only ${known}.${slashed ? ` ${modelNameHint(slashed)}` : ""}`,
    );
  }

  /** Returns the group for a model whose object is passed with each call, creating the group on first use. */
  own(provider: string, modelId: string, limits: OwnLimits = {}): string {
    const id = `own:${provider}/${modelId}`;
    if (this.byName.has(id)) return id;
    // Do not keep the model object: the next call may bring an object with a different API key.
    const model = { specificationVersion: "v4" as const, provider, modelId, doGenerate: undefined };
    const spec = { deployments: [toDeployment({ ...limits, id, model, promptCache: false }, {})] };
    checkGroups({ [id]: spec });
    return this.#add(id, spec).name;
  }

  /** The group to which a `cheapFirst` group escalates. */
  strong({ cheapFirst }: Group): Group | undefined {
    return cheapFirst && this.byName.get(cheapFirst.strong);
  }

  /** The deployments that a call to a group may ask, also by escalating or falling back. */
  reachable(group: Group): Deployment[] {
    return [group, this.strong(group) ?? group]
      .flatMap(({ name }) => chain(this.byName, name))
      .flatMap(({ deployments }) => deployments);
  }

  /** The largest context window among the deployments that a route may ask, in tokens. Undefined if one of them is unknown. */
  contextOf(route: string): number | undefined {
    const group = this.of(route);
    if (!this.#contexts.has(group)) {
      const windows = this.reachable(group).map(
        ({ spec }) => contextWindow(this.#catalogue!, spec) ?? NaN,
      );
      this.#contexts.set(group, Math.max(...windows) || undefined);
    }
    return this.#contexts.get(group);
  }

  /** Loads the price list even if no deployment needs it yet, so that {@link contextOf} knows a model before its first call. */
  async open(): Promise<void> {
    [this.#catalogue] = await Promise.all([import("@pydantic/genai-prices"), this.ready()]);
  }

  /** Resolves when the group's deployments (default: all deployments) are ready. Undefined if no deployment is pending. */
  ready(group?: Group): Promise<unknown> | undefined {
    if (this.#unready.size === 0) return undefined;
    const waiting = (group ?? this).deployments.filter((one) => this.#unready.has(one));
    return Promise.all(waiting.map((one) => this.#unready.get(one) ?? this.#begin(one)));
  }

  async close(): Promise<void> {
    for (const deployment of this.deployments) deployment.dispose();
    await Promise.all(this.deployments.map(async ({ rateLimit }) => rateLimit?.close()));
  }

  /**
   * Whether a route selects a model by name. A route never bypasses a default with its own `provider` or `baseUrl`, such as a company's
   * gateway.
   */
  #namesModel(route: string): boolean {
    if (!isModelName(route)) return false;
    const usual = this.byName.get("default")?.deployments;
    if (
      usual?.some(({ id, spec }) => spec.sdkModel ?? id === `${spec.provider}/${spec.model}`) ??
      true
    )
      return true;
    if (!this.#warned) {
      const text = `Route ${route} uses the group default. To ask that model instead, name it in groups or routes.`;
      this.#parts.log.warn({ route }, text);
    }
    this.#warned = true;
    return false;
  }

  /** Finds a group, or creates one for a model name. A model that is already deployed keeps its limits and breaker. */
  #find(name: string): Group | undefined {
    if (this.byName.has(name) || !isModelName(name)) return this.byName.get(name);
    const known = this.deployments.find(({ id }) => id === name)?.spec;
    const spec = { deployments: [known ?? toDeployment(name, process.env)] };
    checkGroups({ [name]: spec });
    return this.#add(name, spec);
  }

  #add(name: string, spec: GroupSpec): Group {
    const deployments = spec.deployments.map(
      (one) => this.deployments.find(({ id }) => id === (one.id ?? one.model)) ?? this.#deploy(one),
    );
    const group = toGroup(name, spec, deployments);
    this.byName.set(name, group);
    return group;
  }

  #deploy(spec: DeploymentSpec): Deployment {
    const { fleet, health, priced } = this.#parts;
    const deployment = new Deployment(withCachePrices(priced(tidy(spec))));
    this.deployments.push(deployment);
    this.#unready.set(deployment, undefined);
    health.add(deployment);
    deployment.pause = new ModelPause(fleet, deployment);
    if (spec.rpm || spec.tpm) {
      const bucket = fleet.bucket("rates", { storage: "memory" });
      deployment.rateLimit = new RateLimit(bucket, deployment.sharedKey, deployment.spec);
    }
    return deployment;
  }

  #begin(deployment: Deployment): Promise<void> {
    const opening = deployment.open().then(() => void this.#unready.delete(deployment));
    this.#unready.set(deployment, opening);
    return opening;
  }
}
