import { nowMs } from "../../base/clock.ts";
import type { Link } from "../connection/link.ts";
import { unusedStorage } from "./account.ts";
import { WritePace } from "./write-pace.ts";

/** More free storage than the account's processes can fill before the next check. */
const ROOM_BYTES = 256 * 1024 * 1024;
const ROOM_MS = 1_000;
const DISKS = new WeakMap<object, BrokerDisk>();

/** The measured speed and free room of the broker's disk, kept until the process reconnects. */
export class BrokerDisk {
  /** The pace of results, effects and commands. */
  readonly pace = new WritePace();
  readonly #link: Link;
  readonly #topics = new Map<string, WritePace>();
  #roomUntilMs = -Infinity;

  private constructor(link: Link) {
    this.#link = link;
  }

  /** Undefined without a broker. */
  static of(link: Link): BrokerDisk | undefined {
    const { info } = link.connection;
    if (info === undefined) return undefined;
    return DISKS.getOrInsertComputed(info, () => new BrokerDisk(link));
  }

  /** Like {@link of}, but only for a single broker. In a cluster, Raft shares flushes already. */
  static ofSingle(link: Link): BrokerDisk | undefined {
    if (link.clustered || link.domain !== undefined) return undefined;
    return link.connection.info?.jetstream ? BrokerDisk.of(link) : undefined;
  }

  /** A topic has a pace of its own, because its ordered writes prove nothing about other writes. */
  paceOf(topic: string): WritePace {
    return this.#topics.getOrInsertComputed(topic, () => new WritePace());
  }

  /** False if the account may fill up within a batch, of which the broker would store a part. */
  async hasRoom(): Promise<boolean> {
    if (nowMs() < this.#roomUntilMs) return true;
    if ((await unusedStorage(this.#link).catch(() => 0)) < ROOM_BYTES) return false;
    this.#roomUntilMs = nowMs() + ROOM_MS;
    return true;
  }
}
