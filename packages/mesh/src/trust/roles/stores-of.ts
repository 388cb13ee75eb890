import { isDeepStrictEqual } from "node:util";
import {
  MeshError,
  SCHEDULE_BUCKET,
  failedWorkRecords,
  isTopicAgent,
  keyBucket,
  subscriptionRecords,
  withLimitsOf,
  withTeamRights,
  type Grant,
  type Role,
} from "@plexus/core";

const SETTINGS = ["storage", "ttlMs", "maxBytes", "durable", "subject", "stream"] as const;

/** A stream, or the streams that are created together. */
export interface Store extends Pick<Grant, "name" | (typeof SETTINGS)[number]> {
  readonly kind:
    | "tasks"
    | "records"
    | "blobs"
    | "ballots"
    | "leases"
    | "audit"
    | "traces"
    | "topic"
    | "letters"
    | "journal"
    | "bucket"
    | "keys"
    | "state";
}

const ALWAYS: readonly Store[] = [
  { kind: "audit", name: "" },
  { kind: "leases", name: "" }, // also stores the halts
];
const JOURNALS: Store = { kind: "bucket", name: "journals" };
const LOCKS: Store = { kind: "bucket", name: "locks", storage: "memory" };

/** The distinct stores that these roles need. Throws `INVALID_CONTRACT` if two roles disagree on a store's settings. */
export function storesOf(roles: readonly Role[]): Store[] {
  const found = new Map<string, Store>();
  const stores = withTeamRights(roles).flatMap(({ grants }) =>
    grants.flatMap(needs).concat(grants.flatMap(keysOf), grants.flatMap(recordsOf)),
  );
  for (let store of stores) {
    const what = `${store.kind} ${store.name}`;
    let known = found.get(what);
    if (known?.durable && store.durable) {
      const durable = withLimitsOf(store.durable, known.durable);
      known = { ...known, durable: withLimitsOf(known.durable, store.durable) };
      store = { ...store, durable };
    }
    const other = SETTINGS.find(
      (key) => known?.[key] && store[key] && !isDeepStrictEqual(known[key], store[key]),
    );
    if (other) {
      throw new MeshError(
        "INVALID_CONTRACT",
        `The roles disagree on ${other} of ${what}. Declare it once, and use that in each role.`,
      );
    }
    found.set(what, { ...known, ...store });
  }
  return [...ALWAYS, ...found.values()];
}

function keysOf({ kind, name, forgettable }: Grant): Store[] {
  return forgettable ? [{ kind: "keys", name: keyBucket(kind, name) }] : [];
}

function recordsOf(grant: Grant): Store[] {
  const records = subscriptionRecords(grant) ?? failedWorkRecords(grant);
  return records ? [{ kind: "letters", name: records.name }] : [];
}

function needs(grant: Grant): Store[] {
  const { right, kind, name } = grant;
  if (right === "calls" || right === "drains") return [];
  if (right === "schedules")
    return [{ kind: "bucket", name: SCHEDULE_BUCKET }, ...needs({ ...grant, right: "hosts" })];
  switch (kind) {
    case "agent":
      return grant.tasks
        ? [{ kind: grant.letters || isTopicAgent(name) ? "letters" : "tasks", name }]
        : [];
    case "entity":
      return [
        { kind: "records", name },
        ...(right === "reads" || right === "follows" ? [JOURNALS] : []),
      ];
    case "graph":
    case "assistant":
      return [{ kind: "records", name }];
    case "workspaces":
      return [
        { kind: "records", name },
        { kind: "blobs", name },
      ];
    case "topic":
      return grant.durable ? [{ ...grant, kind }] : [];
    case "journal":
      return [{ kind, name }, JOURNALS];
    case "state":
    case "bucket":
      return [{ ...grant, kind }];
    case "decision":
      return [{ kind: "ballots", name: "" }];
    case "lock":
      return [LOCKS];
    case "operation":
      if (name.endsWith("traces")) return [{ kind: "traces", name: "" }];
      if (name === "questions") return [{ kind: "bucket", name: "+questions" }];
      if (name === "inspect") return [LOCKS];
      return name.endsWith("tokens") ? [{ kind: "bucket", name: "+tokens" }] : [];
    default:
      return [];
  }
}
