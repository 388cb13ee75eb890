import {
  KeyFaults,
  Standing,
  standingWeight,
  type Command,
  type Entity,
  type MeshError,
} from "@plexus/core";
import type { InstanceInfo, Peer } from "../../runtime/directory.ts";
import { LocalFaults } from "../../runtime/membership/local-faults.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import type { KeyPlace } from "./hosted-partition.ts";
import { nowMs as monotonicMs } from "../../base/clock.ts";

const REACH_MS = 30_000; // how long a subscription limit is assumed to hold before the owner tries its full share again

/**
 * Makes an owner hand its partitions to other members while it fails commands that succeed there. The owner signals this by lowering the
 * weight in its registry record.
 */
export class OwnerHealth {
  readonly faults: LocalFaults<KeyFaults>;
  readonly #runtime: Runtime;
  readonly #info: InstanceInfo;
  readonly #partitions: number;
  readonly #owned: () => number;
  readonly #standing = new Standing();
  /** The commands that failed at a partition's previous owner and have not yet succeeded here, each as `"<partition> <command>"`. */
  readonly #suspect = new Set<string>();
  /** How many partitions the broker lets this owner subscribe to, and until when that limit is assumed to hold. */
  #reach = Infinity;
  #reachUntilMs = -Infinity;

  /** @param owned returns the number of partitions that this instance owns */
  constructor(
    runtime: Runtime,
    info: InstanceInfo,
    { partitions }: Pick<Entity, "partitions">,
    owned: () => number,
  ) {
    this.faults = new LocalFaults(runtime, info, () => new KeyFaults(owned));
    this.#runtime = runtime;
    this.#info = info;
    this.#partitions = partitions;
    this.#owned = owned;
  }

  /** Called when this instance has acquired a partition. */
  took(partition: number, from: string | undefined): void {
    const before = from === undefined ? undefined : this.#runtime.directory.get(from)?.info;
    for (const command of this.#info.capabilities) {
      const suspect = before?.failing?.[command] !== undefined && from !== this.#info.instance;
      if (suspect) this.#suspect.add(`${partition} ${command}`);
      else this.#suspect.delete(`${partition} ${command}`);
    }
  }

  /** Records a failed command. */
  failed(command: string, error: MeshError, startedMs: number, place: KeyPlace): void {
    const suspect = this.#suspect.has(`${place.partition} ${command}`);
    this.faults.note(command, error, startedMs, { ...place, suspect });
  }

  /** Records a successful command. A sample of the outputs is checked against the contract. */
  answered(
    command: string,
    spec: Command,
    output: unknown,
    startedMs: number,
    place: KeyPlace,
  ): void {
    if (this.#suspect.size > 0) this.#suspect.delete(`${place.partition} ${command}`);
    this.faults.answered(command, spec, output, startedMs, { ...place, suspect: false });
  }

  /** True while this owner's partitions are moving, or about to move, to owners that do not fail this command. */
  leaves(command: string, nowMs: number): boolean {
    const faults = this.faults.against(command);
    if (faults === undefined || !this.faults.othersWork(command)) return false;
    return this.#standing.leaves(faults, nowMs);
  }

  /** Records that the broker lets this owner subscribe to only this many partitions. */
  reaches(partitions: number, nowMs: number): void {
    this.#reach = partitions;
    this.#reachUntilMs = nowMs + REACH_MS;
    this.#weigh();
  }

  /** Leaves the partitions to the other owners for `REACH_MS`, because one has code that waiting work needs, unless that one does so too. */
  giveWay(to?: { readonly weight: number }): void {
    const nothing = standingWeight(this.#info, 0, [], this.#partitions);
    if (this.#reach === 0 || (to && to.weight <= nothing)) return;
    const { agent, instance } = this.#info;
    this.#runtime.log.warn(
      { agent, instance },
      "it lacks code or a schema: its partitions go to other members",
    );
    this.reaches(0, monotonicMs());
  }

  /** Called periodically. @param judges whether failed commands may lower this owner's weight */
  tick(nowMs: number, judges: boolean): void {
    if (this.#reach < Infinity && nowMs >= this.#reachUntilMs) {
      this.#reach = Infinity;
      this.#weigh();
    }
    if (judges) this.#judge(nowMs);
  }

  #judge(nowMs: number): void {
    const failed = this.faults.capabilities;
    const { limit } = this.#standing;
    if (failed.length === 0 && limit === Infinity) return;
    const worse = failed.filter((command) => this.faults.othersWork(command));
    const against = (commands: readonly string[]): KeyFaults[] =>
      commands.map((command) => this.faults.against(command)!);
    const { agent, instance, weight } = this.#info;
    const others = this.#others();
    const total = others.reduce((sum, other) => sum + other.weight, weight);
    const failing = others.filter(({ info }) => info.failing !== undefined).length;
    const share = (this.#partitions * weight) / total;
    const changed = this.#standing.look(
      against(failed),
      against(worse),
      failing,
      share,
      this.#owned(),
      nowMs,
    );
    if (!changed && this.faults.capabilities.length === failed.length) return;
    const now = this.#standing.limit;
    this.#weigh(others);
    if (!changed) return;
    const about = { agent, instance, commands: worse, partitions: now };
    if (limit === Infinity) {
      this.#runtime.log.warn(about, "it fails commands: its partitions go to other members");
    } else if (now === Infinity) {
      this.#runtime.log.info({ agent, instance }, "it takes its share of the partitions again");
    } else this.#runtime.log.debug(about, "it tries whether it still fails commands");
  }

  #weigh(others = this.#others()): void {
    const most = Math.min(this.#standing.limit, this.#reach);
    this.faults.weigh(standingWeight(this.#info, most, others, this.#partitions));
  }

  #others(): Peer[] {
    const { agent, instance } = this.#info;
    const peers = [...this.#runtime.directory.peers()];
    return peers.filter(({ id, info }) => info.agent === agent && id !== instance);
  }
}
