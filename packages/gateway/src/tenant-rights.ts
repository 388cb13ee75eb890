import { MeshError } from "@plexus/core";
import { LOCAL, type Facade } from "./facade/facade.ts";
import { covers } from "./facade/selection.ts";
import { keyedStore, tenancyProblem, topicStore } from "./facade/tenancy.ts";
import { publicName } from "./facade/topics.ts";
import type { CheckedOptions } from "./options.ts";
import { senderRights } from "./senders/options.ts";

/**
 * Throws `INVALID_INPUT` if an entry with a tenant would reach other tenants' data without saying so.
 * A token that brings its own tenant, and an entity that starts later, are checked at each request.
 */
export function checkTenantRights(facade: Facade, options: CheckedOptions): void {
  const { keys = [], certificates = [], issuers = [], tokens } = options.callers ?? {};
  const entries = [...keys, ...certificates, ...(tokens ? [{ ...tokens, name: "tokens" }] : [])];
  for (const one of issuers)
    entries.push({ ...one, name: one.issuer, tenant: one.tenantClaim ?? one.tenant });
  for (const one of options.anp?.callers ?? []) entries.push({ ...one, name: one.did });
  const entities = facade
    .callerFor(LOCAL)
    .agents()
    .filter(({ kind }) => kind === "entity");
  for (const entry of entries) {
    const topics = [
      ...options.topics.filter((one) => lists(entry.topics, publicName(one))),
      ...options.publishes.filter((one) => lists(entry.publishes ?? [], publicName(one))),
      ...Object.values(options.senders ?? {})
        .filter(({ caller }) => keys.some((key) => key === entry && key.name === caller))
        .flatMap(({ events }) => Object.values(events)),
    ];
    const states = options.states.filter(({ name }) => lists(entry.states, name));
    const commanded = entities.filter(({ name, capabilities }) =>
      Object.keys(capabilities).some((command) => covers(entry.agents, name, command)),
    );
    for (const store of [
      ...topics.map((one) => topicStore(publicName(one), one)),
      ...states.map(({ name }) => keyedStore("state", name)),
      // A caller with a budget cannot use entities.
      ...(entry.budget ? [] : commanded).map(({ name }) => keyedStore("entity", name)),
    ]) {
      const problem = tenancyProblem(entry, store);
      if (problem) throw new MeshError("INVALID_INPUT", `The caller ${entry.name}: ${problem}`);
    }
  }
  for (const [name, sender] of Object.entries(options.senders ?? {})) {
    for (const topic of Object.values(sender.events)) {
      const problem = tenancyProblem(senderRights(sender), topicStore(publicName(topic), topic));
      if (problem) throw new MeshError("INVALID_INPUT", `The sender ${name}: ${problem}`);
    }
  }
}

function lists(right: readonly string[], name: string): boolean {
  return right.includes("*") || right.includes(name);
}
