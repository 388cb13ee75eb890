import { Quotas } from "@plexus/core";
import { frontOf, type Mesh } from "@plexus/mesh";
import { Outgoing } from "../base/outgoing.ts";
import { Secrets } from "../base/secrets.ts";
import type { Settings } from "../base/settings.ts";
import { Caller } from "./caller.ts";
import { Catalog } from "./catalog.ts";
import { Feeds } from "./feeds.ts";
import type { Identity } from "./authorizer.ts";

/** The identity of a program on this machine, when the gateway requires no authentication. */
export const LOCAL: Identity = {
  principal: "local",
  agents: ["*"],
  topics: ["*"],
  publishes: ["*"],
  states: ["*"],
  models: ["*"],
  questions: { from: ["*"], may: ["answer", "relay", "manage"], tenants: ["*"] },
};

/** A gateway without its HTTP server. */
export interface Facade {
  /** The mesh, for a protocol's own storage, log and metrics. A caller's requests must go through its {@link Caller}. */
  readonly mesh: Mesh;
  readonly settings: Settings;
  readonly catalog: Pick<Catalog, "watch" | "settled" | "close">;
  readonly secrets: Secrets;
  readonly outgoing: Outgoing;
  /** Creates the caller for an authenticated identity. */
  callerFor(identity: Identity): Caller;
}

/** Opens the facade, and resolves once the agents' contracts are loaded. Close it with `catalog.close()`. */
export async function openFacade(mesh: Mesh, settings: Settings): Promise<Facade> {
  const catalog = new Catalog(mesh, settings.agents);
  const shared = {
    front: frontOf(mesh),
    mesh,
    settings,
    catalog,
    quotas: new Quotas(settings.limits.open),
    feeds: new Feeds(mesh),
  };
  await catalog.settled();
  return {
    mesh,
    settings,
    catalog,
    secrets: new Secrets(mesh, settings.secret),
    outgoing: new Outgoing(settings.outgoing),
    callerFor: (identity) => new Caller(shared, identity),
  };
}
