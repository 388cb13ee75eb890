// A key belongs to its tenant. The first tenant to use a key gets the key's plain id, which earlier
// releases derive too, and each further one gets its own id. A result names no tenant, so the
// owner is a third part of the `Plexus-Input` header, which hosts of every release copy to it.
import { hash } from "node:crypto";
import { DEFAULT_TENANT } from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import { readEnvelope } from "../../runtime/stored-envelope.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { addressOf } from "../../transport/tasks/task-lane.ts";
import { keptResult } from "./kept-results.ts";
import { tenantsId } from "./keyed-task.ts";
import { INPUT, KEYED, RECHECK } from "./message.ts";
import type { TaskServices } from "./services.ts";
import { tenantOfTask } from "./tenant.ts";

type Queued = Pick<StoredMessage, "header" | "subject" | "data">;

function ownerOf(tenant = DEFAULT_TENANT): string {
  return tenant === DEFAULT_TENANT ? "-" : hash("sha256", tenant, "base64url").slice(0, 22);
}

/** Formats the `Plexus-Input` header. Earlier releases compare only its first two parts. */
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

/** True if the tenant has its own task under the key, or if another's waits under the plain id. */
export async function needsOwnId(services: TaskServices, plainId: string, tenant: string) {
  const { store } = services;
  const ownId = tenantsId(plainId, tenant);
  const [own, queued] = await Promise.all([store.queued(ownId), store.queued(plainId)]);
  // Read the results after the queue, because a task leaves the queue once it has its result.
  if (own ?? (await store.result(ownId)) ?? (await keptResult(services, ownId))) return true;
  // The loser of a race waits in the queue until a host drops it. The result then names the owner.
  return isForeign({ queued }, tenant) && (await store.result(plainId)) === undefined;
}
