import { MeshError, canceledError, escapeKey, isToken, keyBucket, toMeshError } from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import { keyIdOf } from "../../base/personal-key.ts";
import { KeyStore, bytesOf } from "../../transport/stores/key-store.ts";
import { validateKey } from "../../base/key.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import type { KeyCache } from "./key-cache.ts";
import type { Mentions } from "./mentions.ts";
import { Search, threadsKindOf, type Finding } from "./search.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";

/** Options of `mesh.forget`. */
export interface ForgetOptions {
  /** The contracts and graphs in which the id refers to this person or thread. Default: all. */
  readonly only?: readonly string[] | undefined;
  /** Reports what would be forgotten, without changing anything. Default false. */
  readonly dryRun?: boolean | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** The data that one contract has stored under an id. */
export interface ForgetPlace {
  /**
   * The kind of data. `agent` means tasks and `decision` means a topic's ballots; their records are not counted. `schedule` and `questions`
   * have no encryption key, and are removed instead.
   */
  readonly kind: Finding["kind"] | "agent" | "decision" | "schedule" | "questions";
  readonly name: string;
  /** False if the `only` option excludes this contract. */
  readonly chosen: boolean;
  readonly key: "present" | "destroyed" | "none";
  /** A random id that identifies the encryption key in the audit trail. */
  readonly keyId?: string;
  /** The number of records whose key is destroyed, or would be in a dry run. */
  readonly unreadable: number;
  /** The number of records in plaintext, or encrypted with a key that is not destroyed. */
  readonly readable: number;
  /** The contract's stored projections. They keep the data that they have folded until they are rebuilt. */
  readonly projections: readonly string[];
}

/** The result of `mesh.forget`. */
export interface ForgetReport {
  /** The result for the selected contracts: `partial` if some records stay readable, `nothing` if neither a key nor a record exists. */
  readonly outcome: "forgotten" | "partial" | "nothing";
  readonly dryRun: boolean;
  /** True in a cluster, whose replication log keeps a destroyed key until the brokers compact the log. */
  readonly clustered: boolean;
  readonly places: readonly ForgetPlace[];
}

type Place = { -readonly [K in keyof ForgetPlace]: ForgetPlace[K] };

/** See `mesh.forget`. Every step is idempotent. */
export async function forget(
  runtime: Runtime,
  keys: KeyCache,
  mentions: Mentions,
  id: string,
  options: ForgetOptions,
): Promise<ForgetReport> {
  check(id, options);
  const role = runtime.link.refusals.role?.name;
  if (role !== undefined) {
    runtime.audit?.refuse({ action: "forget", target: "*" });
    const text = `Role ${role} may not forget: only an admin may.`;
    throw new MeshError("UNAUTHORIZED", text, { details: { role, add: [] } });
  }
  const { only, dryRun = false, signal } = options;
  if (runtime.domains.split) throw runtime.domains.split;
  const ask = <T>(request: () => Promise<T>): Promise<T> => {
    if (!signal?.aborted) return keys.ask(request, { unneeded: () => signal?.aborted === true });
    const text = "Forgetting was interrupted. Repeat it.";
    throw canceledError(text, { cause: signal.reason });
  };
  const search = new Search(runtime, keys.js, ask, id);
  const places = new Map<string, Place>();
  const destroyed = new Set<string | undefined>();

  const schedules = await mentions.schedules(id);
  const isChosen = (name: string): boolean => only === undefined || only.includes(name);
  const going = schedules.filter(({ name, target }) =>
    [name, "graph" in target ? target.graph : target.agent].some(isChosen),
  );
  // Only pause the schedules now and remove them last, because a retry needs them to find their threads.
  if (!dryRun) for (const { name } of going) await mentions.pause(name);
  const threads = await search.threads(
    schedules.flatMap(({ name, target }) => ("graph" in target ? { name, ...target } : [])),
  );
  const keyed = (await search.buckets()).flatMap((one) => {
    // If an agent has forgotten the user before, a durable tool's task uses its conversation as `about`, so find those keys too.
    const mayHaveTasks = threadsKindOf(one.name) === undefined;
    const own = threads.filter(
      ({ entity }) =>
        one.kind === "agent" &&
        (entity === one.name || (mayHaveTasks && threadsKindOf(entity)?.kind === "assistant")),
    );
    const tokens = new Set([escapeKey(id), ...own.map(({ token }) => token)]);
    return [...tokens].map((token) => [one, token] as const);
  });

  for (const [{ bucket, kind, name }, token] of keyed) {
    const store = new KeyStore(runtime, keys.js, bucket);
    const key = await ask(() => store.key(token));
    const stored = key ?? (await ask(() => store.mark(token)));
    if (stored === undefined) continue;
    const keyId = idIn(stored);
    const place: Place = {
      ...placeOf(kind, name, only),
      keyId,
      key: key || places.get(bucket)?.key === "present" ? "present" : "destroyed",
    };
    places.set(bucket, place);
    if (place.chosen || key === undefined) destroyed.add(keyId);
    if (!place.chosen || dryRun) continue;
    const entry = { action: "forget", target: keyId, details: { kind, name, repeated: !key } };
    try {
      // Mark the id as forgotten first: otherwise the erased key would look lost, and a writer would create a new one.
      await ask(() => store.addMark(token, keyId));
      await ask(() => store.erase(token));
      if (place.kind === "assistant") await search.unindex(name, keyId);
    } catch (error) {
      runtime.audit?.record({ ...entry, outcome: toMeshError(error).code });
      throw error;
    }
    runtime.audit?.record(entry);
    place.key = "destroyed";
    await keys.refresh(bucket, token);
  }

  for await (const { kind, name, keyId } of search.records(threads)) {
    const bucket = keyBucket(kind, name);
    const place = places.getOrInsertComputed(bucket, () => placeOf(kind, name, only));
    place.kind = kind;
    place[destroyed.has(keyId) ? "unreadable" : "readable"]++;
  }
  for (const schedule of schedules) {
    const { name } = schedule;
    const chosen = going.includes(schedule);
    if (chosen && !dryRun) await mentions.remove(name);
    places.set(`schedule ${name}`, removed("schedule", name, chosen, 1));
  }
  for (const [from, questions] of await mentions.questions(id)) {
    const chosen = isChosen(from);
    if (chosen && !dryRun) for (const question of questions) await mentions.blank(question);
    places.set(`questions ${from}`, removed("questions", from, chosen, questions.length));
  }
  const projections = await search.projections();
  for (const place of places.values()) {
    const prefix = `${place.kind[0]}.${place.name}.`;
    const own = projections.filter((one) => one.startsWith(prefix));
    place.projections = own.map((one) => one.slice(prefix.length));
  }
  return conclude(runtime, [...places.values()], dryRun);
}

function conclude(
  { audit, link }: Runtime,
  places: readonly Place[],
  dryRun: boolean,
): ForgetReport {
  const chosen = places.filter((place) => place.chosen);
  const left = chosen.filter(({ readable }) => readable > 0);
  const outcome = left.length > 0 ? "partial" : chosen.length > 0 ? "forgotten" : "nothing";
  const report = { outcome, dryRun, clustered: link.clustered, places } as const;
  if (dryRun || left.length === 0) return report;
  for (const { kind, name, readable, keyId = "none" } of left) {
    const details = { kind, name, readable };
    audit?.record({ action: "forget", target: keyId, outcome: "STILL_READABLE", details });
  }
  const where = left.map(({ kind, name, readable }) => `${readable} in ${kind} ${name}`).join(", ");
  throw new MeshError(
    "STILL_READABLE",
    `Records of this id stay readable: ${where}. They were written without \`forgettable: true\`, or with a key that is kept elsewhere. If the id means something else there, name the other contracts with \`only\`.`,
    { details: report },
  );
}

/** The id of a stored key. An unreadable key gets a placeholder id that matches no record, and is still destroyed. */
function idIn(stored: StoredMessage): string {
  return ifReadable(() => keyIdOf(bytesOf(stored))) ?? "00";
}

function placeOf(kind: Place["kind"], contract: string, only: ForgetOptions["only"]): Place {
  const threads = ["agent", "graph", "assistant"].includes(kind)
    ? threadsKindOf(contract)
    : undefined;
  const name = threads?.name ?? contract;
  const chosen = only === undefined || only.includes(name) || only.includes(contract);
  const empty = { key: "none", unreadable: 0, readable: 0, projections: [] } as const;
  return { kind: threads?.kind ?? kind, name, chosen, ...empty };
}

function removed(kind: Place["kind"], name: string, chosen: boolean, records: number): Place {
  const counts = chosen ? { unreadable: records } : { readable: records };
  return { ...placeOf(kind, name, undefined), chosen, ...counts };
}

/** Validates the options strictly, so that a misspelt option cannot destroy more than intended. */
function check(id: string, { only, dryRun = false, ...others }: ForgetOptions): void {
  ensure(validateKey(id) !== "", "the id is empty");
  ensure(
    Object.keys(others).every((name) => name === "signal"),
    "its options are only, dryRun and signal",
  );
  ensure(typeof dryRun === "boolean", "dryRun is true or false");
  ensure(
    only === undefined || (Array.isArray(only) && only.length > 0 && only.every(isToken)),
    "only is a list of names of contracts",
  );
}

function ensure(condition: boolean, text: string): void {
  if (!condition) throw new MeshError("INVALID_INPUT", `forget: ${text}.`);
}
