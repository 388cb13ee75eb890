import { sleep, toMeshError, type MeshError } from "@plexus/core";
import type { EntityServices } from "../../data/partitions/services.ts";
import type { LinkSubscription } from "../../transport/connection/link.ts";
import { isTransientWriteError } from "../../runtime/retry-until-decided.ts";

/** A durable command as it is stored. */
export interface StoredCommand {
  readonly sequence: number;
  readonly data: Uint8Array;
}

const BATCH = 128;
const MAX_BUFFERED = 1_024;
const MAX_BUFFERED_BYTES = 4 * 1024 * 1024;
/** The first polling interval for missed commands. It starts short, when a replica or route may lag, and doubles up to `LOOK_MS`. */
const FIRST_LOOK_MS = 100;
const LOOK_MS = 5_000;
const RETRY_MS = 50;
const REFUSED_MS = 1_000;
const MAX_LAGS = 40; // after this many empty reads, assume that a command which the broker has announced was deleted

/**
 * Yields one partition's durable commands in order, from a given sequence. The broker republishes each stored command with the sequence of
 * its predecessor, so the feed can detect gaps and read the missing commands.
 */
export class CommandFeed {
  readonly #services: EntityServices;
  readonly #subject: string;
  readonly #subscription: LinkSubscription;
  #timer: NodeJS.Timeout | undefined;
  #buffer: StoredCommand[] = [];
  #bytes = 0;
  /** The stream sequence of the last durable command that this feed has received or read. */
  #head: number;
  #announced = 0;
  #lags = 0;
  /** True if the stream may have commands that the buffer lacks. */
  #behind = true;
  #wake: (() => void) | undefined;
  /** The error with which the broker refuses to let this process read commands. */
  refusal: MeshError | undefined;
  #closed = false;

  /** @param after the feed starts with the first command after this sequence */
  constructor(services: EntityServices, entity: string, partition: number, after: number) {
    const { link, subjects } = services.runtime;
    this.#services = services;
    this.#subject = subjects.command(entity, partition);
    this.#head = after;
    const history = services.js.history(services.store.commands);
    this.#subscription = link.subscribe(
      subjects.commandStored(entity, partition),
      (data, _subject, _reply, headers) => {
        const sequence = Number(headers?.last("Nats-Sequence"));
        const before = Number(headers?.last("Nats-Last-Sequence"));
        const storedAt = Date.parse(headers?.last("Nats-Time-Stamp") ?? "");
        if (storedAt > 0) history.saw({ sequence, storedAt });
        if (sequence > this.#head) this.#arrived({ sequence, data }, before);
      },
    );
    this.#lookLater(FIRST_LOOK_MS);
  }

  /** Polls for commands whose notification was missed, especially after a reconnect. */
  look(): void {
    this.#lookNow();
    this.#lookLater(FIRST_LOOK_MS);
  }

  /** Waits for the next command. Resolves with undefined once the feed is closed, or if `interrupted()` is true after {@link wake}. */
  async next(interrupted: () => boolean): Promise<StoredCommand | undefined> {
    while (!this.#closed && !interrupted()) {
      const command = this.#buffer.shift();
      if (command) {
        this.#bytes -= command.data.length;
        return command;
      }
      await (this.#behind ? this.#read() : this.woken());
    }
    return undefined;
  }

  /** Resolves at the next {@link wake}, new command or poll, or when the feed is closed. */
  woken(): Promise<void> {
    return new Promise((resolve) => (this.#wake = resolve));
  }

  wake(): void {
    this.#wake?.();
  }

  close(): void {
    this.#closed = true;
    clearTimeout(this.#timer);
    this.#subscription.unsubscribe();
    this.#wake?.();
  }

  #lookNow(): void {
    this.#behind = true;
    this.#wake?.();
  }

  #lookLater(ms: number): void {
    clearTimeout(this.#timer);
    if (this.#closed) return;
    this.#timer = setTimeout(() => {
      this.#lookNow();
      this.#lookLater(Math.min(ms * 2, LOOK_MS));
    }, ms).unref();
  }

  #arrived(command: StoredCommand, before: number): void {
    this.#announced = Math.max(this.#announced, command.sequence);
    const full = this.#buffer.length >= MAX_BUFFERED || this.#bytes >= MAX_BUFFERED_BYTES;
    if (this.#behind || full || !(before <= this.#head)) {
      this.#behind = true; // read from the stream instead, to keep the order
    } else {
      this.#head = command.sequence;
      this.#bytes += command.data.length;
      this.#buffer.push(command);
    }
    this.#wake?.();
  }

  /** Fills the empty buffer from the stream. */
  async #read(): Promise<void> {
    const { js, store, runtime } = this.#services;
    this.#behind = false; // the broker will announce every command stored from now on
    try {
      const read = await js.batch(store.commands, this.#subject, this.#head + 1, BATCH);
      this.refusal = undefined;
      const { sequence: last = 0, storedAt } = read.at(-1) ?? {};
      js.history(store.commands).saw({ sequence: last, storedAt });
      // The broker may have pushed commands during the read. Both lists start at the same sequence, so keep the one that reaches further.
      if (last > this.#head) {
        this.#buffer = read;
        this.#bytes = read.reduce((sum, { data }) => sum + data.length, 0);
        this.#head = last;
      }
      if (read.length > 0) this.#behind = true; // there may be more
      if (this.#buffer.length > 0 || this.#announced <= this.#head || ++this.#lags > MAX_LAGS) {
        if (this.#lags > MAX_LAGS) this.#announced = this.#head;
        this.#lags = 0;
        return;
      }
      this.#behind = true; // read again: the answering replica may lag behind the broker that announced the command
    } catch (error) {
      this.#behind = true;
      if (!isTransientWriteError(error)) {
        if (!this.refusal) runtime.log.error({ err: error }, "durable commands cannot be read");
        this.refusal = toMeshError(error);
      }
    }
    const pauseMs = this.refusal ? REFUSED_MS : RETRY_MS;
    await sleep(pauseMs);
  }
}
