import { MeshError } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { Link } from "../connection/link.ts";
import type { Outgoing } from "../jetstream/jetstream.ts";
import { remedyFor } from "../jetstream/limits.ts";
import { unusedStorage } from "../streams/account.ts";

const ACCOUNT_FULL = 10_002;
const OVERHEAD = 512; // bytes per message for the subject, the headers and the broker's own data
const PLENTY = 1024 ** 3; // free bytes that are more than all processes can write before the next check of the storage
const PLENTY_MS = 1_000;

/** Checks for free storage before an atomic batch, because a single nats-server stores a partial batch if the account fills up. */
export class BatchCapacity {
  #plentyUntilMs = -Infinity;
  /** Bytes of this process's batches that the broker may not have counted yet. */
  #underWay = 0;

  /** Writes a batch if all of it fits, else throws `LIMIT_EXCEEDED`. */
  async admit<T>(link: Link, messages: readonly Outgoing[], write: () => Promise<T>): Promise<T> {
    if (link.clustered || nowMs() < this.#plentyUntilMs) return write();
    const bytes = messages.reduce((sum, { data }) => sum + data.length + OVERHEAD, 0);
    const needed = (this.#underWay += bytes);
    try {
      const unused = await unusedStorage(link);
      if (unused > PLENTY) this.#plentyUntilMs = nowMs() + PLENTY_MS;
      if (needed <= unused) return await write().catch(partly(link));
      link.refusals.countWriteWithoutRoom();
      const text = `A batch of ${bytes} bytes does not fit. ${remedyFor(ACCOUNT_FULL)}.`;
      throw new MeshError("LIMIT_EXCEEDED", text, { details: ACCOUNT_FULL });
    } finally {
      this.#underWay -= bytes;
    }
  }
}

/** Explains a failure of a batch whose storage another writer used up after the check. */
function partly(link: Link): (cause: MeshError) => never {
  return (cause) => {
    if (cause.details !== ACCOUNT_FULL) throw cause;
    const text = `The broker may have stored a part of a journal's batch: read its keys. ${cause.message}`;
    // The error has no number, so that work does not wait and repeat the batch by itself.
    const error = new MeshError("LIMIT_EXCEEDED", text, { cause });
    link.reportError(error);
    throw error;
  };
}
