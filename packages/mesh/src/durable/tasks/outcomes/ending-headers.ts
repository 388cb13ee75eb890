import type { EnvelopeFields } from "@plexus/core";
import type { Delivery } from "../../../transport/pulling/delivery.ts";
import { SHARDS } from "../../../runtime/sends/question-shards.ts";
import { LEDGER, type TaskLedger } from "../../../runtime/sends/task-ledger.ts";
import { EVENT, HISTORY, KEPT_HEADERS, eventOf, headersOf } from "../message.ts";
import { ownedInput } from "../keyed-task.ts";
import type { TaskServices } from "../services.ts";
import { summaryHeaders } from "./result-summary.ts";

interface Run {
  readonly owner: { readonly services: TaskServices };
  readonly delivered: Delivery;
  readonly ledger: TaskLedger;
  readonly ownership: { readonly wasAlone: boolean };
  readonly stoppedEvents?: readonly number[];
}

// The broker allows 64 kB of headers, of which the ids of a group may take half.
const LEDGER_BYTES = { least: 256, most: 16 * 1024 };
const SPARE_SHARE = 1 / 32;

/** The headers that an execution passes on to the next attempt, or to a dead letter. */
export function keptHeaders(run: Run): Record<string, string> {
  return withLedger(run, headersOf(run.delivered, ...KEPT_HEADERS));
}

export function resultHeaders(run: Run, result: EnvelopeFields): Record<string, string> {
  const { delivered, stoppedEvents: stopped } = run;
  const headers = Object.assign(headersOf(delivered, EVENT, HISTORY), ownedInput(delivered));
  if (stopped) headers[EVENT] = JSON.stringify({ ...eventOf(delivered), stopped });
  Object.assign(headers, summaryHeaders(run.owner.services.runtime, result, headers[EVENT]));
  return withLedger(run, headers);
}

/** An event's task gets even an empty ledger, which tells it from a task of an earlier release. */
function withLedger({ owner, delivered, ledger, ownership }: Run, headers: Record<string, string>) {
  const shards = ownership.wasAlone && ledger.shards.close();
  if (shards) headers[SHARDS] = shards;
  if (ledger.isEmpty && !headers[EVENT]) return headers;
  const spare = (owner.services.runtime.link.maxPayload - delivered.data.length) * SPARE_SHARE;
  const { least, most } = LEDGER_BYTES;
  headers[LEDGER] = ledger.format(Math.max(least, Math.min(most, spare)));
  return headers;
}
