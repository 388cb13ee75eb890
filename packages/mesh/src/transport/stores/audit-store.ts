import { randomUUID } from "node:crypto";
import {
  AckPolicy,
  DeliverPolicy,
  DiscardPolicy,
  RetentionPolicy,
  jetstream,
  type Consumer,
  type JsMsg,
} from "@nats-io/jetstream";
import { MeshError, retrying, sleep, tryParseJson } from "@plexus/core";
import type { Link } from "../connection/link.ts";
import { CURSOR, CursorStore } from "./cursor-store.ts";

/** The stream metadata key for the signed summary that replaces the audit trail's pruned records. */
const CUT = "plexus-pruned";
const KEEPER = /^plexus-keeper-/;
const FETCH_MS = 10_000;
const LOOK_MS = 50;
const LOOKS_FOR_CURSORS = 10;
const LOOKS_FOR_RETRY = 60;
const MAX_LOOKS = 200;
const NO_RESPONDERS = 503;

/** The stream of the audit trail, from which the broker lets no message be deleted or purged. */
export class AuditStore extends CursorStore {
  readonly stream: string;
  /** The wildcard subject that covers all writers. */
  readonly subject: string;
  /** The replica count of readers' consumers; 0 means the stream's own. During a {@link cut}, a cluster refuses fewer replicas. */
  protected override readonly cursorReplicas = 0;
  readonly #link: Link;

  constructor(link: Link, mesh: string) {
    super(link);
    this.#link = link;
    this.stream = `${mesh}-audit`;
    this.subject = `${mesh}.audit.>`;
  }

  /** Makes sure that the stream exists. */
  async open(): Promise<void> {
    this.streams.assertJetStream();
    await this.streams.make({
      name: this.stream,
      description: "Plexus audit trail: who did what",
      subjects: [this.subject],
      retention: RetentionPolicy.Limits,
      discard: DiscardPolicy.New,
      deny_delete: true,
      deny_purge: true,
      allow_rollup_hdrs: false,
    });
  }

  /** Returns the audit stream's last sequence, and the signed summary of its pruned records. Undefined if the stream does not exist. */
  async bounds(): Promise<{ last: number; cut: unknown } | undefined> {
    const info = await this.streams.info(this.stream);
    const note = info?.config.metadata?.[CUT];
    return info && { last: info.state.last_seq, cut: note && parsed(note) };
  }

  /**
   * Removes the audit records up to `note.sequence`, which must not be the last, and stores `note` as their summary. The broker refuses
   * purges, and a lowered limit would stay in force if this process died. So the stream briefly switches to interest retention, while a
   * "keeper" consumer holds all later records. Writers can continue after each step, and no step drops a record that the stored summary
   * does not cover.
   */
  async cut(note: { readonly sequence: number }): Promise<void> {
    const { stream, streams } = this;
    const earlier = await this.#consumers(KEEPER);
    await this.#addKeeper(note.sequence);
    const { metadata } = (await streams.info(stream))!.config;
    if (sequenceOf(metadata?.[CUT]) > note.sequence) return; // another prune has got further
    await streams.update(stream, { metadata: { ...metadata, [CUT]: JSON.stringify(note) } });
    for (const name of earlier) await streams.deleteConsumer(stream, name);
    await streams.update(stream, { retention: RetentionPolicy.Interest });
    try {
      for (let looks = 1; (await streams.info(stream))!.state.first_seq <= note.sequence; looks++) {
        if (looks > MAX_LOOKS) {
          const text = `A consumer of ${stream} has not acknowledged the old entries, so the broker keeps them.`;
          throw new MeshError("CONFLICT", text);
        }
        // Readers' consumers also keep old records in the stream, so delete them. The readers create new ones, and continue where they
        // were.
        if (looks % LOOKS_FOR_CURSORS === 0)
          for (const name of await this.#consumers(CURSOR))
            await streams.deleteConsumer(stream, name);
        // The switch makes the broker drop records. In a cluster, it may have come before the changes of the consumers had arrived.
        if (looks % LOOKS_FOR_RETRY === 0) {
          await this.endCut();
          await streams.update(stream, { retention: RetentionPolicy.Interest });
        }
        await sleep(LOOK_MS);
      }
    } finally {
      await this.endCut();
    }
  }

  /**
   * Adds the consumer that keeps newer audit records in the stream during a prune. It stays afterwards, since a slow prune may change the
   * retention late. Its name is random, so that readers cannot delete it.
   */
  async #addKeeper(behind: number): Promise<void> {
    const { connection, api } = this.#link;
    const made = await this.streams.addConsumer(this.stream, {
      durable_name: `plexus-keeper-${randomUUID()}`,
      description: "Keeps the audit trail while it is pruned. Do not delete it.",
      ack_policy: AckPolicy.All,
      deliver_policy: DeliverPolicy.StartSequence,
      opt_start_seq: behind,
    });
    // Acknowledge the first record, because a cluster goes by a consumer's acknowledgements and not by its start position.
    const { consumers } = jetstream(connection, { apiPrefix: api });
    const last = await firstOf(consumers.getConsumerFromInfo(made!));
    if (last?.seq === behind && (await last.ackAck())) return;
    throw new MeshError("CONFLICT", `Record ${behind} of the trail cannot be read. Prune again.`);
  }

  async #consumers(named: RegExp): Promise<string[]> {
    const all = await this.streams.consumers(this.stream);
    return all.map(({ name }) => name).filter((name) => named.test(name));
  }

  /** Restores the stream's usual retention, if a {@link cut} has changed it. */
  async endCut(): Promise<void> {
    const info = await this.streams.info(this.stream);
    if (info?.config.retention !== RetentionPolicy.Interest) return;
    await this.streams.update(this.stream, { retention: RetentionPolicy.Limits });
  }
}

/** Fetches a consumer's first message with retries. In a cluster, a new consumer may be confirmed before this server can reach it. */
async function firstOf(consumer: Consumer): Promise<JsMsg | null> {
  return retrying(() => consumer.next({ expires: FETCH_MS }), {
    when: (error) => error instanceof Error && "code" in error && error.code === NO_RESPONDERS,
    attempts: MAX_LOOKS,
    pause: LOOK_MS,
  });
}

/** Parses the stored summary of pruned audit records. Invalid JSON is returned as text, which no verification accepts. */
function parsed(note: string): unknown {
  return tryParseJson(note, note);
}

function sequenceOf(note: string | undefined): number {
  return Number((Object(note && parsed(note)) as { sequence?: unknown }).sequence ?? 0);
}
