import { isMeshError } from "@plexus/core";
import { brokerTime } from "../nats/jetstream/broker-time.ts";
import { HISTORY, INPUT, RECHECK, RETRY } from "./message.ts";
import type { TaskServices } from "./services.ts";
import { awaitsInput } from "./status.ts";

/** Makes a task that is `input_required` due now. False: it is in another state. */
export async function wake({ js, store }: TaskServices, id: string): Promise<boolean> {
  const queued = await store.queued(id);
  if (queued === undefined || !awaitsInput(queued)) return false;
  const headers: Record<string, string> = { "Nats-Schedule": `@at ${brokerTime(Date.now())}` };
  for (const name of ["Nats-Schedule-Target", RECHECK, HISTORY, RETRY, INPUT]) {
    const value = queued.header(name);
    if (value) headers[name] = value;
  }
  try {
    await js.publish(queued.subject, queued.data, {
      headers,
      expect: { sequence: queued.sequence },
    });
  } catch (error) {
    if (!isMeshError(error, "CONFLICT")) throw error; // else it has become due meanwhile
  }
  return true;
}
