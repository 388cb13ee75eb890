import { BoundedMap, isMeshError, type Sealer, type Subjects } from "@plexus/core";
import type { Logger } from "../../base/log.ts";
import type { Link, LinkSubscription } from "../../transport/connection/link.ts";
import { noneWithoutStream } from "../../transport/jetstream/error.ts";
import { JetStream } from "../../transport/jetstream/jetstream.ts";
import type { KeyValueStream } from "../../transport/stores/key-value-stream.ts";
import { openKeyrings } from "../../transport/stores/keyring-store.ts";
import type { IdentityFile } from "./identity-file.ts";

/** The connection services that a process's identity needs. */
export interface TrustContext {
  readonly link: Link;
  readonly subjects: Subjects;
  readonly client: string;
  readonly log: Logger;
}

const TICK_MS = 500; // interval between checks of the file, and the least time between reads that messages trigger
const TICKS_BETWEEN_READS = 60; // periodic read, in case the broker's change notification is lost
const READ_TIMEOUT_MS = 2_000;
const MAX_VERSIONS = 1_000;

/** Keeps this process's signing identity up to date with its file, and with the key directories that the broker distributes. */
export class Keyrings {
  readonly #sealer: Sealer;
  readonly #file: IdentityFile;
  readonly #log: Logger;
  readonly #js: JetStream;
  readonly #store: KeyValueStream;
  readonly #timer: NodeJS.Timeout;
  /** The key directory versions that received messages have referred to. The value is true once the broker has been read since. */
  readonly #named = new BoundedMap<number, boolean>(MAX_VERSIONS);
  #following: LinkSubscription;
  #ticksLeft = TICKS_BETWEEN_READS;

  constructor({ link, subjects, client, log }: TrustContext, file: IdentityFile, sealer: Sealer) {
    this.#sealer = sealer;
    this.#file = file;
    this.#log = log;
    this.#js = new JetStream(link, `${subjects.inbox(client)}.trust`, undefined, READ_TIMEOUT_MS);
    this.#store = openKeyrings(link, this.#js, subjects);
    this.#following = this.#follow();
    this.#timer = setInterval(() => this.#tick(), TICK_MS).unref();
  }

  /** Reads the newest directory from the broker. After a failure, the next tick retries. */
  async read(): Promise<void> {
    this.#ticksLeft = TICKS_BETWEEN_READS;
    const named = [...this.#named.keys()];
    const { keyId } = this.#sealer.identity.certificate;
    try {
      const found = await noneWithoutStream(
        this.#js.last(this.#store.name, this.#store.subject(keyId)),
      );
      if (found && keyId === this.#sealer.identity.certificate.keyId) this.#take(found.data);
      for (const version of named) this.#named.set(version, true);
    } catch (error) {
      if (!isMeshError(error, "UNAUTHORIZED")) this.#ticksLeft = 0;
      throw error;
    }
  }

  /** Starts {@link read} in the background. */
  refresh(): void {
    this.read().catch((err: unknown) => this.#log.debug({ err }, "the key directory was not read"));
  }

  /** Schedules a read because a message names a newer directory. Returns true if the broker was already asked and did not have it. */
  askedFor(version: number): boolean {
    if (this.#named.get(version)) return true;
    this.#named.set(version, false);
    this.#ticksLeft = 0;
    return false;
  }

  close(): void {
    clearInterval(this.#timer);
    this.#js.close();
  }

  #follow(): LinkSubscription {
    const { keyId } = this.#sealer.identity.certificate;
    return this.#store.follow(keyId, ({ value }) => this.#take(value));
  }

  #take(keyring: Uint8Array): void {
    if (keyring.length === 0) return;
    try {
      const next = this.#sealer.identity.updated(keyring);
      if (next !== this.#sealer.identity) this.#sealer.identity = next;
    } catch (error) {
      this.#log.error({ err: error }, "the broker hands on a key directory that is not trusted");
    }
  }

  #tick(): void {
    try {
      const renewed = this.#file.renewed();
      if (renewed) {
        this.#sealer.identity = renewed.succeeding(this.#sealer.identity);
        this.#following.unsubscribe();
        this.#following = this.#follow();
        this.#ticksLeft = 0;
      }
    } catch (error) {
      this.#log.error({ err: error }, "a new identity cannot be used: the process keeps its own");
    }
    if (this.#ticksLeft-- <= 0) this.refresh();
  }
}
