// A key belongs to its tenant. The first tenant to use a key gets the key's plain id, which stored
// tasks have, and each further one gets its own id. A result names no tenant, so the
// owner is a third part of the `Plexus-Input` header, which the host copies to it.
import { hash } from "node:crypto";
import {
  DEFAULT_TENANT,
  MeshError,
  hexToUlid,
  isSameInput,
  ofOperation,
  quote,
  type Work,
} from "@plexus/core";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { ifReadable } from "../../base/expected-errors.ts";
import { readEnvelope } from "../../runtime/stored-envelope.ts";
import { addressOf } from "../../transport/tasks/task-lane.ts";
import { keptResult, waitersOf } from "./kept-results.ts";
import { INPUT, KEYED, RECHECK, START, finalState, readResult } from "./message.ts";
import type { TaskServices } from "./services.ts";
import { startOf, type SubmitOptions } from "./submit-options.ts";
import { tenantOfTask } from "./placement.ts";

/** Derives a task id from an idempotency key. The id is a hash in the form of a ULID. */
export function keyedId(agent: string, capability: string, key: string): string {
  const text = `${agent}\n${capability}\n${key}`;
  // Hash ill-formed text as UTF-16, because UTF-8 would turn all lone surrogates into the same character.
  const hashed = key.isWellFormed() ? text : Buffer.from(text, "utf16le");
  return hexToUlid(hash("sha256", hashed, "hex").slice(0, 32));
}

/** The characters of a key's plain id with which the ids of all its tenants begin: 63 bits. */
const OF_KEY = 13;

/** Derives the id of a tenant's task, for a key whose plain id another tenant has taken. */
export function tenantsId(plainId: string, tenant = DEFAULT_TENANT): string {
  return plainId.slice(0, OF_KEY) + keyedId("", plainId, tenant).slice(OF_KEY);
}

/** True if a task, of whichever tenant, has the key with this plain id. */
export function isOfKey(id: string, plainId: string): boolean {
  return id.startsWith(plainId.slice(0, OF_KEY));
}

/**
 * Finds the current task of an idempotency key whose first task has ended. A task that restarts after a cancellation gets a new id, because
 * the canceled task may still be running and has its own effects. The ids of the series derive from the first result.
 * @returns the task's id, and its result if it has one
 */
export async function currentOfKey(
  { store }: TaskServices,
  first: { readonly id: string; readonly result: StoredMessage },
  options: SubmitOptions,
): Promise<{ readonly id: string; readonly result?: StoredMessage | undefined }> {
  if (!isCanceled(first.result)) return first;
  const series = `${first.id} ${readResult(first.result).sentAt}`;
  const look = async (n: number) => {
    const id = keyedId("", series, String(n));
    return { n, id, result: await store.result(id) };
  };
  // All of the key's tasks but the last are canceled. Find the last by exponential search, then by bisection.
  let canceled = { n: 0, ...first };
  let next: Awaited<ReturnType<typeof look>> | undefined;
  while (next?.n !== canceled.n + 1) {
    const one = await look(next ? (canceled.n + next.n) >> 1 : 2 * canceled.n + 1);
    if (one.result && isCanceled(one.result)) canceled = { ...one, result: one.result };
    else next = one;
  }
  const [was, now] = [canceled.result.header(START), startOf(options)];
  const { ifCanceled = was && now && was !== now ? "anew" : "keep" } = options;
  if (next.result || ifCanceled === "anew" || (await store.find(next.id))) return next;
  return canceled;
}

function isCanceled(result: StoredMessage): boolean {
  return finalState(readResult(result)) === "canceled";
}

/** True if the task was submitted with this key, either to its agent by name or to whichever agent offers the capability. */
export function hasTaskKey(
  {
    id,
    agent,
    capability,
  }: { readonly id: string; readonly agent: string; readonly capability: string },
  key: string,
): boolean {
  return [agent, "*"].some((whose) => isOfKey(id, keyedId(whose, capability, key)));
}

/** Throws `CONFLICT` if the key's existing task or result has the fingerprint of a different input. */
export function assertSameInput(
  found: StoredMessage,
  task: { readonly id: string; readonly name: string; readonly key: string },
  input: string,
): void {
  const stored = found.header(INPUT);
  // The header of a submission with `anyInput` has only its last part, the owner.
  if (stored?.startsWith(".") || isSameInput(stored, input)) return;
  const { id, name, key } = task;
  const text = `Key ${quote(key)} of ${name} has task ${id}, which has another input. Use another key for this input, or pass \`anyInput: true\` to accept that task.`;
  throw ofOperation(
    new MeshError("CONFLICT", text, { retryable: false, details: { key, task: id } }),
  );
}

type Queued = Pick<StoredMessage, "header" | "subject" | "data">;

function ownerOf(tenant = DEFAULT_TENANT): string {
  return tenant === DEFAULT_TENANT ? "-" : hash("sha256", tenant, "base64url").slice(0, 22);
}

/** Formats the `Plexus-Input` header. */
export function inputHeader(fingerprint: string | undefined, tenant: string | undefined): string {
  const [given, made = given] = (fingerprint ?? "").split(".");
  return `${given}.${made}.${ownerOf(tenant)}`;
}

/** That header of a queued task with a key, with the owner even if an earlier release stored it. */
export function ownedInput(task: Queued): Record<string, string> {
  const input = task.header(INPUT);
  if (input?.split(".")[2]) return { [INPUT]: input };
  if (!input && task.header(RECHECK) !== KEYED) return {};
  const lane = addressOf(task.subject).tenant;
  const tenant = ifReadable(() => tenantOfTask(readEnvelope(task.data), lane));
  return { [INPUT]: inputHeader(input, tenant) };
}

/** True for another tenant's task. A result that only earlier releases wrote has no known owner. */
export function isForeign(
  found: { readonly result?: StoredMessage | undefined; readonly queued?: Queued | undefined },
  tenant: string | undefined,
): boolean {
  const input = found.queued ? ownedInput(found.queued)[INPUT] : found.result?.header(INPUT);
  const owner = input?.split(".")[2];
  return owner !== undefined && owner !== ownerOf(tenant);
}

/** True if the tenant has its own task under the key. That task may outlive the plain id's. */
export async function hasOwnTask(
  work: Work,
  services: TaskServices,
  plainId: string,
  tenant: string,
) {
  const { store } = services;
  const id = tenantsId(plainId, tenant);
  // A task leaves the queue once it has its result. The queue answers first, because a task that
  // ends between two concurrent reads could be missed by both.
  if (await store.queued(id)) return true;
  const found = await Promise.all([store.result(id), keptResult(services, id, waitersOf(work))]);
  return found.some((one) => one !== undefined);
}

/** Tells a submission why it starts again with another id. */
export interface Redirection {
  /** The id of the key's next task, after its first task was canceled. */
  readonly successor?: string;
  /** True if another tenant has taken the key's plain id. */
  readonly hasOwnId?: boolean;
}
