import type { Link } from "../connection/link.ts";
import { Streams } from "../streams/streams.ts";

/** A store whose streams are made when they are first needed. */
export abstract class LazyStore {
  protected readonly streams: Streams;
  #opened: Promise<void> | undefined;

  constructor(link: Link) {
    this.streams = new Streams(link);
  }

  /** Makes sure that the streams exist. Throws `INCOMPATIBLE_BROKER` when the broker cannot hold them. */
  open(): Promise<void> {
    return (this.#opened ??= this.make().catch((error: unknown) => {
      this.#opened = undefined;
      throw error;
    }));
  }

  /** They have to be made sure of again before they are next used: the broker may have lost them. */
  forget(): void {
    this.#opened = undefined;
  }

  protected abstract make(): Promise<void>;
}
