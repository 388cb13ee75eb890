import { MeshError, toMeshError } from "@plexus/core";
import { assertCanFetch } from "../transport/connection/permission-probe.ts";
import { Backlog } from "../transport/pulling/backlog.ts";
import type { Delivery } from "../transport/pulling/delivery.ts";
import { HistoryEvidence, type Mark, type Place } from "../transport/jetstream/history-evidence.ts";
import type { ConsumerAddress } from "../transport/pulling/pull-requests.ts";
import { ContinuousPull } from "../transport/pulling/continuous-pull.ts";
import type { CursorStore, From } from "../transport/stores/cursor-store.ts";
import type { StoreClient } from "./store-client.ts";

/** The stream and subject that a cursor reads. */
export interface CursorSource {
  /** Makes sure that the stream exists. */
  open(): Promise<void>;
  readonly stream: string;
  /** The subject filter, which may contain wildcards. */
  readonly subject: string;
  /** True if the broker is to leave out the payloads. */
  readonly headersOnly?: boolean;
}

/** The callbacks through which a `StreamCursor` delivers a subject's stored messages. */
export interface CursorEvents {
  /** Called once, after all messages that were stored at the cursor's start are delivered and before any newer message. */
  readonly caughtUp?: () => void;
  /** Receives a message. The reader must {@link StreamCursor.release | release} it when done. */
  take(delivery: Delivery): void;
  /** Called when the broker has lost delivered messages. Delivery continues after sequence `kept`, which is 0 for a new stream. */
  rewound?(kept: number): void;
  /** Called when the broker permanently refuses the read. No more messages follow. */
  failed(error: MeshError): void;
}

const WINDOW = 8_192; // the most messages that are requested or unreleased at a time

/**
 * Reads a subject's stored messages in order, and then new ones as they arrive. If a delivery is missing, the connection breaks or the
 * broker loses the consumer, the cursor restarts after its last message, without gaps or duplicates.
 */
export class StreamCursor {
  readonly #services: StoreClient<CursorStore>;
  readonly #source: CursorSource;
  readonly #on: CursorEvents;
  readonly #window: number;
  readonly #backlog: Backlog | undefined;
  #from: From;
  /** The sequence of the last delivered message, or 0 if none has arrived since {@link #from}. */
  #last = 0;
  /** The last delivered message, or the stream's last message if the cursor started at its end. Used to detect lost writes. */
  #mark: Mark | undefined;
  #pull: ContinuousPull | undefined;
  #address: ConsumerAddress | undefined;
  /** When the stream was created. */
  #born: string | undefined;
  #expected = 1;
  #recovering = false;
  #ended = false;
  #forget: (() => void) | undefined;

  constructor(
    services: StoreClient<CursorStore>,
    source: CursorSource,
    from: From,
    on: CursorEvents,
    window = WINDOW,
  ) {
    this.#services = services;
    this.#source = source;
    this.#from = from;
    this.#on = on;
    this.#window = window;
    this.#backlog = on.caughtUp && new Backlog(on.caughtUp, () => this.#nextAtLeader());
  }

  /**
   * Starts reading. Rejects if the broker refuses, or does not answer for 30 s.
   * @param mark the last message that an earlier reader received, if this cursor continues its work
   */
  async open(mark?: Mark): Promise<void> {
    this.#mark = mark;
    await this.#services.retryUntilDecided(() => this.#begin(), { unneeded: () => this.#ended });
    const refusal = await this.#pull?.refusal();
    if (refusal === undefined) return;
    await this.end();
    throw refusal;
  }

  /** Marks a delivered message as handled, so that the cursor may request another from the broker. */
  release(delivery: Pick<Delivery, "data">): void {
    this.#pull?.release(delivery);
  }

  async end(): Promise<void> {
    this.#ended = true;
    this.#backlog?.close();
    this.#forget?.();
    this.#pull?.end();
    await this.#drop();
  }

  async #begin(): Promise<void> {
    const { store, runtime, js } = this.#services;
    const { stream, subject } = this.#source;
    await this.#source.open();
    const { born, end, restored, ...extent } = await store.extent(stream);
    if (restored && !this.#mark && !this.#born) assertReached(stream, this.#from, extent.last);
    const rewound = this.#mark && (await js.history(stream).rewoundTo(this.#mark));
    const kept = this.#born !== undefined && born !== this.#born ? 0 : rewound;
    if (kept !== undefined && !this.#ended) {
      this.#from = { sequence: kept + 1 };
      this.#last = 0;
      this.#mark = undefined;
      this.#on.rewound?.(kept);
    }
    this.#born = born;
    const made = await store.cursor(stream, subject, this.#ahead(), this.#source.headersOnly);
    this.#address = made;
    await assertCanFetch(runtime.link, [made]);
    if (this.#ended) return this.#drop();
    this.#from = made.from;
    if (made.pending === 0) this.#mark ??= end;
    this.#last = 0;
    this.#expected = 1;
    this.#backlog?.begin(extent);
    this.#backlog?.passed("sequence" in made.from ? made.from.sequence - 1 : 0, made.pending);
    // Restart after a reconnection, because messages that were in transit are lost.
    this.#forget?.();
    this.#forget = runtime.whenConnected(() => void this.#again("the connection broke"));
    const pull: ContinuousPull = new ContinuousPull(
      runtime.link,
      this.#services.nextInbox("read"),
      made,
      { window: this.#window, exclusive: true },
      {
        take: (delivery) => {
          if (pull !== this.#pull) return;
          if (delivery.consumerSequence !== this.#expected) {
            void this.#again("a delivery is missing");
            return;
          }
          this.#expected++;
          this.#last = delivery.sequence;
          this.#mark = { sequence: delivery.sequence, storedAt: delivery.storedAt };
          this.#backlog?.approaches(delivery.sequence);
          this.#on.take(delivery);
          this.#backlog?.passed(delivery.sequence, delivery.pending);
        },
        failed: (why) => void this.#again(why),
      },
    );
    this.#pull = pull;
  }

  /** The position of the first message that has not been delivered. */
  #ahead(): From {
    return this.#last === 0 ? this.#from : { sequence: this.#last + 1 };
  }

  async #nextAtLeader(): Promise<number | undefined> {
    const { stream, subject } = this.#source;
    const from = this.#ahead() as Place; // once the cursor has started, this is a sequence or a time
    return (await new HistoryEvidence(this.#services.js, stream).first(subject, from))?.sequence;
  }

  async #again(why: string): Promise<void> {
    if (this.#ended || this.#recovering) return;
    this.#recovering = true;
    const { runtime } = this.#services;
    const about = { subject: this.#source.subject, why };
    this.#pull?.end();
    this.#pull = undefined;
    void this.#drop();
    try {
      await this.#services.resume(
        () => this.#begin(),
        () => this.#ended,
      );
      runtime.log.debug(about, "a cursor continues where it was");
    } catch (error) {
      if (this.#ended || this.#services.closed) return;
      this.#on.failed(toMeshError(error));
    } finally {
      this.#recovering = false;
    }
  }

  async #drop(): Promise<void> {
    const address = this.#address;
    this.#address = undefined;
    if (address === undefined || !this.#services.runtime.link.connected) return;
    await this.#services.store.endCursor(address).catch(() => undefined);
  }
}

/** Throws `CONFLICT` for a reader that is ahead of a restored stream. It would miss all new messages up to its sequence. */
function assertReached(stream: string, from: From, last: number): void {
  if (typeof from !== "object" || !("sequence" in from) || from.sequence <= last + 1) return;
  const text = `Sequence ${from.sequence} is gone: stream ${stream} was restored from a backup, and ends at ${last}. Read from an earlier sequence, or from a time.`;
  throw new MeshError("CONFLICT", text, { retryable: false, details: { last } });
}
