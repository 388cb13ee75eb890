import { settledWithin, type ThreadIndexing } from "@plexus/core";
import { ThreadIndexer } from "./indexer.ts";
import { ThreadPartition } from "./thread-partition.ts";

/** How long a handover waits for the index. The next owner does the rest. */
const HANDOVER_MS = 500;

/** The partition whose owner also keeps the index for lists. */
export class IndexedPartition extends ThreadPartition {
  readonly #indexer: ThreadIndexer;

  constructor(indexing: ThreadIndexing, ...rest: ConstructorParameters<typeof ThreadPartition>) {
    super(...rest);
    const [, , threads] = rest;
    this.#indexer = new ThreadIndexer(this, indexing, threads);
  }

  protected override async begin(): Promise<void> {
    await super.begin();
    void this.#indexer.run(this.gone);
  }

  protected override async snapshotForHandover(): Promise<void> {
    await super.snapshotForHandover();
    if (this.#indexer.isBehind) await settledWithin(this.#indexer.catchUp(), HANDOVER_MS);
  }
}
