import { MeshError, onAbort, type AuditRecord } from "@plexus/core";
import type { Delivery } from "../../transport/pulling/delivery.ts";
import type { From } from "../../transport/stores/cursor-store.ts";
import { StreamCursor, type CursorEvents } from "../../runtime/stream-cursor.ts";
import type { AuditServices } from "./services.ts";

const WINDOW = 64; // the most records that are requested or unreleased at a time

/** Returns the audit trail's last sequence, and the signed summary of its pruned records. Throws `NO_JOURNAL` if there is no trail. */
export async function trailExtent(
  services: AuditServices,
): Promise<{ last: number; cut: unknown }> {
  const extent = await services.retryUntilDecided(() => services.store.bounds());
  if (extent !== undefined) return extent;
  const text = `Mesh ${services.runtime.subjects.mesh} has no audit trail. A process writes one if it has an identity, or with PLEXUS_AUDIT=on.`;
  throw new MeshError("NO_JOURNAL", text);
}

/** Yields the trail's records in order. @param last the last sequence to read, or Infinity to keep waiting for new records */
export async function* readRecords(
  services: AuditServices,
  from: From,
  last: number,
  signal: AbortSignal,
): AsyncGenerator<AuditRecord, void, undefined> {
  const { stream, subject } = services.store;
  const arrived: Delivery[] = [];
  let caughtUp = false;
  let failure: MeshError | undefined;
  let news = Promise.withResolvers<void>();
  const failed = (error: MeshError): void => {
    failure = error;
    news.resolve();
  };
  const events: CursorEvents = {
    caughtUp: () => {
      caughtUp = true;
      news.resolve();
    },
    take: (delivery) => {
      arrived.push(delivery);
      news.resolve();
    },
    rewound: () =>
      failed(
        new MeshError("STREAM_GAP", `${stream} was deleted, or lost records, while it was read.`),
      ),
    failed,
  };
  const source = { stream, subject, open: async () => void (await trailExtent(services)) };
  const cursor = new StreamCursor(services, source, from, events, WINDOW);
  const ignore = onAbort(signal, () => news.resolve());
  try {
    await cursor.open();
    for (;;) {
      signal.throwIfAborted();
      if (failure) throw failure;
      const delivery = arrived.shift();
      if (delivery === undefined) {
        if (caughtUp && last < Infinity) return;
        await (news = Promise.withResolvers()).promise;
        continue;
      }
      if (delivery.sequence <= last) yield delivery;
      if (delivery.sequence >= last) return;
      cursor.release(delivery);
    }
  } finally {
    ignore();
    await cursor.end();
  }
}
