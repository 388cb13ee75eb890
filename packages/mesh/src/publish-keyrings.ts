import { newId } from "./runtime/runtime.ts";
import type { Mesh } from "./mesh.ts";
import { sessionOf } from "./session-of.ts";
import { JetStream } from "./nats/jetstream/jetstream.ts";
import { openKeyrings } from "./nats/stores/keyring-store.ts";

/** Puts the changes of a `TrustAuthority` in force: hands its `keyrings()` to the broker, which tells the running processes. */
export async function publishKeyrings(
  mesh: Mesh,
  keyrings: ReadonlyMap<string, Uint8Array>,
): Promise<void> {
  const { link, subjects, client } = sessionOf(mesh).requireOpen();
  const js = new JetStream(link, `${subjects.inbox(client)}.${newId()}`);
  try {
    const store = openKeyrings(link, js, subjects);
    await store.make();
    await Promise.all([...keyrings].map(([keyId, keyring]) => store.write(keyId, keyring)));
  } finally {
    js.close();
  }
}
