import { DEFAULT_TENANT, MeshError, RESERVED_TENANT } from "@plexus/core";
import type { Settings } from "../base/settings.ts";
import { LOCAL } from "../facade/facade.ts";
import type { Identity } from "../facade/authorizer.ts";
import type { Webhook } from "./webhook.ts";

/**
 * The current rights of a webhook's owner. Keys and certificates are looked up again. Any other credential stays valid for events until it
 * expires, and for a task until the task ends. Throws `UNAUTHORIZED`.
 */
export function ownerRightsOf({ identity, task }: Webhook, { callers }: Settings): Identity {
  const { principal, tenant, expiresAt = Infinity } = identity;
  // An earlier release may have stored such an owner.
  if (tenant === DEFAULT_TENANT) throw new MeshError("UNAUTHORIZED", RESERVED_TENANT);
  const [, kind, name] = /^(key|certificate):(.*)$/s.exec(principal) ?? [];
  if (kind === undefined) {
    if (principal === "local") {
      if (!callers) return LOCAL;
    } else if (task !== undefined || Date.now() < expiresAt)
      return { ...identity, rate: undefined };
  } else {
    const listed =
      kind === "key"
        ? callers?.keys.filter(({ expires }) => !expires || Date.now() < Date.parse(expires))
        : callers?.certificates;
    const own = listed?.filter((one) => one.name === name && one.tenant === tenant) ?? [];
    const all = (right: "agents" | "topics") => own.flatMap((one) => one[right]);
    const readers = own.flatMap((one) => one.questions ?? []);
    const from = readers.flatMap((one) => one.from);
    // Allow only the tenants that all the caller's API keys share, so that one key's tenants do not combine with another key's graphs.
    const reach = readers.map((right) => right.tenants ?? []);
    const tenants = reach
      .flat()
      .filter((one) => reach.every((list) => list.includes(one) || list.includes("*")));
    if (own.length > 0)
      return {
        principal,
        tenant,
        agents: all("agents"),
        topics: all("topics"),
        states: [],
        perTenant: Object.fromEntries(own.flatMap((one) => Object.entries(one.perTenant ?? {}))),
        allTenants: own.flatMap((one) => one.allTenants ?? []),
        questions: from.length > 0 ? { from, may: [], tenants } : undefined,
      };
  }
  throw new MeshError(
    "UNAUTHORIZED",
    "The key or token that has set this webhook holds no longer. Set it again, with its id.",
  );
}
