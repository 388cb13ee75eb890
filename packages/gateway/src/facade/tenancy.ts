import type { Topic } from "@plexus/core";
import { Refusal } from "../base/errors.ts";
import type { Rights } from "../base/settings.ts";

/** A topic, state or entity. Its stored form has no tenant, so a right must keep tenants apart. */
export interface Store {
  /** The name as rights have it: `topic:orders`, `state:flags` or `entity:cart`. */
  readonly name: string;
  /** The parts of this store's names that a right can bind to the tenant. */
  readonly parameters: readonly string[];
}

export function topicStore(name: string, { parameters }: Topic): Store {
  return { name: `topic:${name}`, parameters };
}

export function keyedStore(kind: "state" | "entity", name: string): Store {
  return { name: `${kind}:${name}`, parameters: ["key"] };
}

/** True if the caller may use the data of all tenants in a store. */
export function spansTenants(
  { tenant, perTenant, allTenants = [] }: Rights,
  { name }: Store,
): boolean {
  if (tenant === undefined) return true;
  if (perTenant?.[name] !== undefined) return false;
  return allTenants.includes(name) || allTenants.includes("*");
}

/** Explains why a caller's rights do not say whose data it uses in a store, if they do not. */
export function tenancyProblem(rights: Rights, store: Store): string | undefined {
  const { name, parameters } = store;
  if (spansTenants(rights, store)) return undefined;
  if (parameters.some((one) => one === rights.perTenant?.[name])) return undefined;
  const choices = parameters.map((one) => `"${one}"`).join(" or ");
  const binding = `perTenant: { "${name}": ${choices || '"<a parameter that you add to the topic>"'} }`;
  return (
    `A caller with a tenant would reach other tenants' data in ${name}. In its rights, bind a ` +
    `parameter to its tenant with ${binding}, or share the data with allTenants: ["${name}"].`
  );
}

/** The parameter that must name the caller's tenant, if any. Throws if its rights do not say. */
export function boundParameter(rights: Rights, store: Store): string | undefined {
  const problem = tenancyProblem(rights, store);
  if (problem) throw new Refusal(403, "UNAUTHORIZED", problem);
  return spansTenants(rights, store) ? undefined : rights.perTenant![store.name];
}

/** Throws unless the parameters of a subscription or an event are within the caller's tenant. */
export function assertOwnEvents(rights: Rights, store: Store, parameters: unknown): void {
  const bound = boundParameter(rights, store);
  if (bound === undefined) return;
  if ((parameters as Record<string, unknown> | null)?.[bound] === rights.tenant) return;
  const text = `In ${store.name}, ${bound} must be your tenant, ${rights.tenant}.`;
  throw new Refusal(403, "UNAUTHORIZED", text);
}

/** True if the caller may use this key of a state or an entity. */
export function isOwnKey(rights: Rights, store: Store, key: string): boolean {
  if (boundParameter(rights, store) === undefined) return true;
  return key === rights.tenant || key.startsWith(`${rights.tenant}/`);
}

export function assertOwnKey(rights: Rights, store: Store, key: string): void {
  if (isOwnKey(rights, store, key)) return;
  const { tenant } = rights;
  const text = `In ${store.name}, your tenant has the key ${tenant} and those that begin with ${tenant}/.`;
  throw new Refusal(403, "UNAUTHORIZED", text);
}
