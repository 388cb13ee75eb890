import { encodePayload, lasting } from "@plexus/core";
import { GraphStreams, type Watcher } from "./graph-contract.ts";
import type { GraphMesh } from "./graph-port.ts";
import { LargeItemCache } from "./large-item-cache.ts";
import { ItemListener, type StreamItem } from "../runner/stream.ts";

/** The size limit for a published stream item, and the store from which callers fetch larger items. */
interface Large {
  readonly bytes: number;
  readonly kept: LargeItemCache;
}

/** Publishes a run's stream items to a caller in another process. An item that cannot be sent leaves a gap in the sequence numbers. */
class Broadcast extends ItemListener {
  readonly #mesh: Pick<GraphMesh, "publish">;
  readonly #watch: string;
  readonly #large: Large;
  /** True while the streaming caller has stopped polling. No stream items are published then. */
  muted = false;
  #seq = 0;
  #sending: Promise<void> | undefined;

  constructor(mesh: Pick<GraphMesh, "publish">, { watch, modes }: Watcher, large: Large) {
    super(modes);
    this.#large = large;
    this.#mesh = mesh;
    this.#watch = watch;
  }

  /** Backpressure: the run waits until the pending items have been sent. */
  room(): Promise<void> | undefined {
    return this.#sending;
  }

  add(item: StreamItem): void {
    if (this.muted) return;
    const seq = this.#seq++;
    const bytes = encodedIfLarger(item, this.#large.bytes);
    const fetched = bytes && this.#large.kept.keep(this.#watch, seq, bytes);
    const sent = this.#mesh
      .publish(
        GraphStreams,
        { watch: this.#watch, seq, item: bytes ? null : item },
        { detached: true },
      )
      .catch(() => undefined);
    this.#sending = this.#after(Promise.all([this.#sending, sent, fetched]));
  }

  async #after(sent: Promise<unknown>): Promise<void> {
    const own = this.#seq;
    await sent;
    if (this.#seq === own) this.#sending = undefined;
  }
}

function encodedIfLarger(item: StreamItem, most: number): Uint8Array | undefined {
  if (item.mode === "tokens" && 3 * item.text.length < most) return undefined;
  try {
    const bytes = encodePayload(item);
    return bytes.length > most ? lasting(bytes) : undefined;
  } catch {
    return undefined; // the item cannot be encoded, so it cannot be sent at all
  }
}

interface Watched {
  readonly broadcast: Broadcast;
  readonly silence: NodeJS.Timeout;
  /** The number of unfinished calls whose runs publish their stream items through this publisher. */
  calls: number;
}

/**
 * Keeps one publisher of stream items per streaming caller, even if the caller repeats its call, so that each item is sent once. A
 * publisher is muted when the repeats stop, as during an outage, and is removed once no run uses it.
 */
export class Broadcasts {
  readonly #mesh: Pick<GraphMesh, "publish">;
  readonly #silenceMs: number;
  readonly #watched = new Map<string, Watched>();
  readonly #large: Large;

  /** @param maxBytes the largest stream item that is published. A larger item is kept for the streaming caller to fetch. */
  constructor(mesh: Pick<GraphMesh, "publish">, silenceMs: number, maxBytes: number) {
    this.#large = { bytes: maxBytes, kept: new LargeItemCache(silenceMs) };
    this.#mesh = mesh;
    this.#silenceMs = silenceMs;
  }

  /** Returns the publisher of a streaming caller's items, and restarts its idle timer. Called for the first call and each repeat. */
  renew(watcher: Watcher): Broadcast {
    const { broadcast, silence } = this.#watched.get(watcher.watch) ?? this.#add(watcher);
    broadcast.muted = false;
    silence.refresh();
    return broadcast;
  }

  /** Keeps a streaming caller's publisher registered until the promise `told` settles, because a run is using the publisher. */
  keep({ watch }: Watcher, answered: Promise<unknown>): void {
    const watched = this.#watched.get(watch)!;
    watched.calls++;
    const ended = (): void => {
      if (--watched.calls === 0 && watched.broadcast.muted) this.#watched.delete(watch);
    };
    answered.then(ended, ended);
  }

  /** Returns a large stream item and removes it. Null if it has expired or was already fetched. */
  take(watch: string, seq: number): Uint8Array | null {
    return this.#large.kept.take(watch, seq);
  }

  #add(watcher: Watcher): Watched {
    const mute = (): void => {
      watched.broadcast.muted = true;
      if (watched.calls === 0) this.#watched.delete(watcher.watch);
    };
    const silence = setTimeout(mute, this.#silenceMs).unref();
    const broadcast = new Broadcast(this.#mesh, watcher, this.#large);
    const watched: Watched = { broadcast, silence, calls: 0 };
    this.#watched.set(watcher.watch, watched);
    return watched;
  }
}
