import { MeshError, type KeyDirectory } from "@plexus/core";
import { streamsWithUnsigned } from "./transport/streams/unsigned-data.ts";
import { Streams } from "./transport/streams/streams.ts";
import { newId } from "./runtime/runtime.ts";
import type { Mesh } from "./mesh.ts";
import { sessionOf } from "./session-of.ts";
import { JetStream } from "./transport/jetstream/jetstream.ts";
import { openKeyrings } from "./transport/stores/keyring-store.ts";

/**
 * Applies the changes of a `TrustAuthority`: stores its `keyrings()` in the broker, which notifies the running processes.
 * @param directory the authority's key directory. If given, the first publication throws `UNTRUSTED` if the mesh has unsigned data.
 */
export async function publishKeyrings(
  mesh: Mesh,
  keyrings: ReadonlyMap<string, Uint8Array>,
  directory?: KeyDirectory,
): Promise<void> {
  const { link, subjects, client } = sessionOf(mesh).requireOpen();
  const js = new JetStream(link, `${subjects.inbox(client)}.${newId()}`);
  try {
    const store = openKeyrings(link, js, subjects);
    const streams = new Streams(link);
    const unsigned =
      directory && !(await store.info()) ? await streamsWithUnsigned(js, streams, directory) : [];
    if (unsigned.length > 0) {
      const text = `The mesh has data without signatures (${unsigned.join(", ")}), which processes would refuse. Stop those that have no identity, then keep it readable: plexus auth policy --unsigned-until now`;
      throw new MeshError("UNTRUSTED", text);
    }
    await store.make();
    await Promise.all([...keyrings].map(([keyId, keyring]) => store.write(keyId, keyring)));
  } finally {
    js.close();
  }
}
