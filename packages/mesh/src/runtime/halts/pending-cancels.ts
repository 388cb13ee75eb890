// A host that is absent misses the requests to cancel its tasks, and their sender may be gone when it returns. So each role stores a signed
// list of its requests beside the leases of one of its assistants, where that role may write and every role may read.
import { createHash } from "node:crypto";
import {
  ASSISTANT_PREFIX,
  Verifier,
  decodePayload,
  encodePayload,
  escapeKey,
  isMeshError,
} from "@plexus/core";
import { z } from "zod";
import { singleFlight } from "../../base/single-flight.ts";
import type { StoredValue } from "../../transport/stores/key-value-stream.ts";
import type { LeaseStore } from "../../transport/stores/lease-store.ts";
import type { Runtime } from "../runtime.ts";
import { requestCancel } from "./cancel-requests.ts";

/** Begins the last token of a list's key. The owners of partitions ignore a token that is not a number. */
const CANCELS = ".cancels-";
/** The most ids and labels that a role stores, and that a host keeps for one role. */
export const MAX_CANCELS = 10_000;
/** Twice the size of a stored request, which leaves room for the signature on a broker with small messages. */
const REQUEST_BYTES = 66;
/** A request stays for as long as a conversation repeats a stop. A repetition renews it at most once an hour. */
const [KEEP_MS, RENEW_MS] = [30 * 24 * 3_600_000, 3_600_000];
const WRITE_MS = 2_000;

const REQUESTS = z.array(z.tuple([z.string(), z.number()]));

interface StoredCancels {
  readonly role: string;
  /** The {@link digestOf} each request, and its time in ms since the epoch. The oldest comes first. */
  readonly requests: z.output<typeof REQUESTS>;
}

/** Hides a task's id or a label from the roles that do not know it. */
export function digestOf(name: string): string {
  return createHash("sha256").update(name).digest("base64url").slice(0, 22);
}

/** Sends requests to cancel tasks, and stores them for the hosts that are absent. */
export class PendingCancels {
  readonly #runtime: Runtime;
  readonly #store: LeaseStore;
  readonly #unstored = new Set<string>();
  readonly #writeNow = singleFlight(() => this.#write());
  #stored = new Map<string, number>();

  constructor(runtime: Runtime, store: LeaseStore) {
    this.#runtime = runtime;
    this.#store = store;
  }

  /** Sends a task's id to the hosts of its agent, or a label to `ALL_TASKS`. Rejects with `NO_AGENT` or `TIMEOUT`. */
  async request(agent: string, name: string): Promise<void> {
    const digest = digestOf(name);
    if (Date.now() - (this.#stored.get(digest) ?? 0) > RENEW_MS) this.#unstored.add(digest);
    // Store the request first, so that a host that starts meanwhile either reads it or receives it.
    try {
      while (this.#unstored.has(digest)) await this.#writeNow();
    } catch (err) {
      this.#unstored.delete(digest);
      this.#runtime.log.warn({ err, agent }, "a request to cancel a task is not stored yet");
    }
    await requestCancel(this.#runtime, agent, name);
  }

  async #write(): Promise<void> {
    const [{ trust, link, log }, key] = [this.#runtime, ownKey(this.#runtime)];
    if (!trust || key === undefined) return this.#unstored.clear();
    const found = await this.#store.look(key);
    const [earlier, added, now] = [verified(this.#runtime, found), [...this.#unstored], Date.now()];
    const all = (earlier?.role === trust.principal.role ? earlier.requests : [])
      .filter(([digest, at]) => now - at < KEEP_MS && !this.#unstored.has(digest))
      .concat(added.map((digest) => [digest, now]));
    const requests = all.slice(-Math.min(MAX_CANCELS, Math.floor(link.maxPayload / REQUEST_BYTES)));
    const bytes = Buffer.from(encodePayload(requests));
    const value = Buffer.from(encodePayload([bytes, trust.sign(key, bytes)]));
    try {
      await this.#store.write(key, value, found?.revision ?? 0, WRITE_MS);
    } catch (error) {
      if (isMeshError(error, "CONFLICT")) return; // another process of this role was faster, and the caller tries again
      throw error;
    }
    if (all.length > requests.length)
      log.warn(
        { key, dropped: all.length - requests.length },
        "this role drops its oldest requests to cancel tasks, because its list is full",
      );
    this.#stored = new Map(requests);
    for (const digest of added) this.#unstored.delete(digest);
  }
}

/** Reads the stored requests of all roles. */
export async function readPendingCancels(
  runtime: Runtime,
  store: LeaseStore,
): Promise<StoredCancels[]> {
  const keys = (await store.keysIfAny("shards")).filter((key) => key.includes(CANCELS));
  const found = await Promise.all(keys.map((key) => store.look(key)));
  return found.flatMap((one) => verified(runtime, one) ?? []);
}

function ownKey({ trust }: Runtime): string | undefined {
  if (!trust) return undefined;
  const { role } = trust.principal;
  const [scope] =
    Object.entries(trust.directory.roles[role] ?? {}).find(
      ([one, access]) => access === "serve" && one.startsWith(`agent:${ASSISTANT_PREFIX}`),
    ) ?? [];
  return scope && `shards.${scope.slice("agent:".length)}${CANCELS}${escapeKey(role)}`;
}

function verified(
  { trust, log }: Runtime,
  found: StoredValue | undefined,
): StoredCancels | undefined {
  if (found === undefined) return undefined;
  try {
    const [bytes, proof] = decodePayload(found.value) as [Uint8Array, Uint8Array];
    const { role } = new Verifier(trust!.directory).verify(found.key, bytes, proof, found.storedAt);
    return { role, requests: REQUESTS.parse(decodePayload(bytes)) };
  } catch (err) {
    log.warn(
      { err, key: found.key },
      "stored requests to cancel tasks cannot be verified, so stopped tasks may begin",
    );
    return undefined;
  }
}
