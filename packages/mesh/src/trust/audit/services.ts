import { JetStream } from "../../transport/jetstream/jetstream.ts";
import { AuditStore } from "../../transport/stores/audit-store.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { StoreClient } from "../../runtime/store-client.ts";

const PATIENCE_MS = 30_000;

/** One connection's access to the stream of the trail. */
export class AuditServices extends StoreClient<AuditStore> {
  constructor(runtime: Runtime) {
    const { link, subjects, client } = runtime;
    const js = new JetStream(link, `${subjects.inbox(client)}.audit`);
    // Nothing to reopen: the writer creates the stream itself, and a reader must not.
    const options = { patienceMs: PATIENCE_MS, overlapping: true };
    super(runtime, js, new AuditStore(link, subjects.mesh), options);
  }
}
