import type { StreamConfig } from "@nats-io/jetstream";
import type { Subscription } from "@nats-io/transport-node";
import { isMeshError } from "@plexus/core";
import { ignoring } from "../../base/expected-errors.ts";
import { direct } from "../jetstream/stored-message.ts";
import type { BackupConnection } from "./backup-connection.ts";
import type { TailMessage } from "./folder.ts";
import { lineOf } from "./tail.ts";

const TEMPORARY = ".=backup.>";
const NO_REPUBLISH = { republish: undefined } as unknown as Partial<StreamConfig>;

/** True if a backup has made the stream republish. A killed backup leaves that setting behind, and the next one removes it. */
export function feedsBackup({ republish }: StreamConfig): boolean {
  return republish?.dest.endsWith(TEMPORARY) ?? false;
}

/**
 * Receives the messages of busy streams as the broker stores them, because a quick task or a hot key is gone before it can be read. A
 * stream that does not republish its messages is made to, until disposal.
 */
export class LiveFeeds implements AsyncDisposable {
  readonly #connection: BackupConnection;
  readonly #subscriptions = new Map<string, Subscription>();
  readonly #received = new Map<string, TailMessage>();
  readonly #reconfigured: Set<string>;

  constructor(connection: BackupConnection, streams: readonly StreamConfig[]) {
    this.#connection = connection;
    this.#reconfigured = new Set(streams.filter(feedsBackup).map(({ name }) => name));
  }

  /** Starts receiving a stream's messages. The caller notices a refusal by the messages that are missing. */
  async open({ name, republish }: StreamConfig): Promise<void> {
    const { link, streams } = this.#connection;
    const dest = republish?.dest ?? this.#connection.newInbox() + TEMPORARY;
    if (this.#subscriptions.has(dest) || republish?.headers_only) return;
    const subscription = link.connection.subscribe(dest, {
      callback: (error, message) => {
        if (error || message.headers?.last("Nats-Stream") !== name) return;
        const line = lineOf(message.data, message.headers, direct(message.data, message.headers));
        this.#received.set(`${name} ${line.sequence}`, line);
      },
    });
    this.#subscriptions.set(dest, subscription);
    if (republish) return;
    this.#reconfigured.add(name);
    await streams.update(name, { republish: { src: ">", dest } }).catch(ignoring(isMeshError));
  }

  message(stream: string, sequence: number): TailMessage | undefined {
    return this.#received.get(`${stream} ${sequence}`);
  }

  /** Drops the messages that have arrived so far. */
  clear(): void {
    this.#received.clear();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const { link, streams } = this.#connection;
    for (const subscription of this.#subscriptions.values()) subscription.unsubscribe();
    if (!link.connected) return;
    await Promise.allSettled(
      [...this.#reconfigured].map((one) => streams.update(one, NO_REPUBLISH)),
    );
  }
}
