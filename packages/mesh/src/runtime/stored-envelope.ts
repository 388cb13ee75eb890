import {
  FrameWriter,
  MeshError,
  isToken,
  packLineage,
  readFrame,
  readLineage,
  type Account,
  type Envelope,
  type EnvelopeFields,
} from "@plexus/core";
import { dispatcherOf, eventTaskId, isEventTask } from "../base/event-task-id.ts";

const writer = new FrameWriter();

/** One envelope as bytes. */
export function envelopeBytes(fields: EnvelopeFields): Uint8Array {
  writer.write(fields);
  return writer.take();
}

/** The one envelope of a stored message. Throws `BAD_MESSAGE` for anything else. */
export function readEnvelope(data: Uint8Array): Envelope {
  let found: Envelope | undefined;
  readFrame(data, (envelope) => {
    found ??= envelope;
  });
  if (found === undefined) throw new MeshError("BAD_MESSAGE", "There is no envelope.");
  return found;
}

/** The client id of a task's submitter. Undefined if the sender is not a valid token, since another program may have written it. */
export function submitterOf(task: Envelope): string | undefined {
  if (isEventTask(task.id)) return dispatcherOf(task.recipient ?? "", task.name);
  const { sender } = task;
  return isToken(sender) ? sender : undefined;
}

/**
 * A retry keeps its tenant, cascade and payer, and its budgets for models. Other limits may be used up.
 * @param retry identifies the retry, whose tasks in one cascade share a new count of calls
 */
export function lastingLineage({ lineage }: Envelope, retry?: string): Uint8Array | undefined {
  if (typeof lineage !== "object") return undefined;
  const { trail, limits, tenant, cascade, payer } = readLineage(lineage);
  const all = limits?.accounts ?? [];
  const accounts: Account[] = all.flatMap(({ id, usd, tokens }) =>
    (usd ?? tokens) === undefined ? [] : { id, usd, tokens },
  );
  for (const { calls, counter, stored } of all) {
    if (!retry || !cascade || calls === undefined) continue;
    const id = eventTaskId(`${retry} ${cascade.id} ${calls}`);
    if (accounts.some((one) => one.id === id)) continue;
    accounts.push({ id, calls, counter, stored: stored && [stored[0], id], retry: "exempt" });
  }
  if (accounts.length === 0 && (tenant ?? cascade ?? payer) === undefined) return undefined;
  const place = cascade && { ...cascade, loops: undefined };
  return packLineage({ hops: 0, trail, limits: { accounts }, tenant, cascade: place, payer });
}
