import type { StreamConfig, StreamInfo } from "@nats-io/jetstream";
import { sleep } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { brokerTime } from "../jetstream/broker-time.ts";
import { stored } from "../jetstream/stored-message.ts";
import type { BackupConnection } from "./backup-connection.ts";
import { clockOffsets, type ClockReading } from "./broker-clocks.ts";
import type { TailMessage } from "./folder.ts";
import type { LiveFeeds } from "./live-feeds.ts";
import { headerOf, tailBatches } from "./tail.ts";

const READINGS = 4;
const ROUNDING_MS = 3; // keeps the instant apart from the reads before and after it, as storage times are rounded to milliseconds

const leaderOf = ({ cluster }: StreamInfo): string => cluster?.leader ?? "";

/** One instant in all streams of a mesh. The messages before it are what a crash of all processes at that instant would have left. */
export class Cut {
  /** The instant by this machine's clock. */
  readonly at: string;
  readonly #connection: BackupConnection;
  /** The instant by the clock of each stream's leader, which gives the messages their times. */
  readonly #times: Map<string, { leader: string; time: number }>;

  private constructor(
    connection: BackupConnection,
    at: string,
    times: Map<string, { leader: string; time: number }>,
  ) {
    this.at = at;
    this.#connection = connection;
    this.#times = times;
  }

  /** Chooses an instant during this call. */
  static async now(connection: BackupConnection, streams: readonly StreamInfo[]): Promise<Cut> {
    const brokers = [...Map.groupBy(streams, leaderOf)];
    const readings = brokers.map((): ClockReading[] => []);
    const readClocks = async (): Promise<void> => {
      for (const [index, [, [first]]] of brokers.entries()) {
        for (let left = READINGS; left > 0; left--) {
          const sentMs = nowMs();
          const { ts } = await connection.info(first!.config.name);
          readings[index]!.push({ sentMs, brokerMs: Date.parse(ts!), receivedMs: nowMs() });
        }
      }
    };
    await readClocks();
    await sleep(ROUNDING_MS);
    const [instantMs, at] = [nowMs(), new Date().toISOString()];
    await sleep(ROUNDING_MS);
    await readClocks();
    const offsets = clockOffsets(readings);
    const times = brokers.flatMap(([leader, led], index) => {
      const time = Math.round(instantMs + offsets[index]!);
      return led.map(({ config }) => [config.name, { leader, time }] as const);
    });
    return new Cut(connection, at, new Map(times));
  }

  /** False for a stream that is new or has another leader, so that the instant is not known by its clock. */
  covers(stream: StreamInfo): boolean {
    return this.#times.get(stream.config.name)?.leader === leaderOf(stream);
  }

  /** The sequence of a log's last message before the instant. @param stream as it was listed after the instant */
  async endOf({ config, state }: StreamInfo): Promise<number> {
    const read = (query: object) => this.#connection.message(config.name, query);
    const time = this.#times.get(config.name)?.time;
    const later = time && (await read({ start_time: brokerTime(time), next_by_subj: ">" }));
    for (let end = Math.min(state.last_seq, later ? later.seq - 1 : Infinity); ; end++) {
      const last = end > 0 && (await read({ seq: end }));
      if (!last || !continuesBatch((name) => stored(last).header(name))) return end;
    }
  }

  /**
   * Reads the messages between a sequence and the instant. Returns undefined if one of them was removed before it could be read.
   * @param last the stream's last sequence after the instant
   */
  async messagesAfter(config: StreamConfig, after: number, last: number, feeds: LiveFeeds) {
    const { time } = this.#times.get(config.name)!;
    const read = new Map<number, TailMessage>();
    for await (const batch of tailBatches(this.#connection, config, after, last))
      for (const one of batch) read.set(one.sequence, one);
    const messages: TailMessage[] = [];
    for (let sequence = after + 1, isInBatch = false; sequence <= last || isInBatch; sequence++) {
      const one = read.get(sequence) ?? feeds.message(config.name, sequence);
      if (one === undefined) return undefined;
      if (one.storedAt! >= time && !isInBatch) break;
      messages.push(one);
      isInBatch = continuesBatch((name) => headerOf(one, name));
    }
    return messages;
  }
}

/** True if the next message belongs to the same atomic batch. The messages of a batch have different times, and must stay together. */
function continuesBatch(header: (name: string) => string | undefined): boolean {
  return header("Nats-Batch-Id") !== undefined && header("Nats-Batch-Commit") === undefined;
}
