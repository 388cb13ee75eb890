import { nowMs } from "../../base/clock.ts";
import type { EntityRoute } from "./command-route.ts";

/** The shortest pause before retrying a partition that has no owner. The pause is a tenth of the time without an owner. */
const PAUSE_MS = 10;
const MAX_PAUSE_MS = 100;
const BOUNCE_MS = 100; // a "no responders" reply arrives within this time
const VACANT_MS = 1_000;

/** Tracks whether a direct command may have arrived, and whether it has a host. */
export class CommandDelivery {
  /** The state of this command's delivery. `pausing` means waiting before the next resend, when an answer may still arrive. */
  phase: "sent" | "pausing" | "unconnected" | "over" = "pausing";
  /** True if the connection broke while the command may have been arriving. */
  wasCutOff = false;
  sentMs = -Infinity;
  /** The time since which the partition has had no owner. */
  unownedMs: number | undefined;
  lost = 0;
  earlierFrames: Set<string | undefined> | undefined;
  readonly #route: EntityRoute;

  constructor(route: EntityRoute) {
    this.#route = route;
  }

  /** The broker keeps the subscription of a silent host, so only the directory shows that loss. */
  get isHostless(): boolean {
    const { runtime, entity } = this.#route;
    return this.unownedMs !== undefined || (this.lost > 0 && !runtime.directory.has(entity));
  }

  /** True if some process may have received the command, because no "no responders" reply came. */
  get arrived(): boolean {
    return this.wasCutOff || Boolean(this.earlierFrames?.size);
  }

  /** True if the command was sent so long ago that a "no responders" reply would have arrived by now. */
  get unbounced(): boolean {
    return this.phase === "sent" && nowMs() - this.sentMs >= BOUNCE_MS;
  }

  /** True if the last send has had no "no responders" reply yet, and the entity is not known to lack a host. */
  get mayBeArriving(): boolean {
    const { runtime, entity } = this.#route;
    return this.phase === "sent" && (this.unownedMs === undefined || runtime.directory.has(entity));
  }

  /** True if the partition has lacked an owner for longer than a handover takes. */
  get isVacant(): boolean {
    return nowMs() - (this.unownedMs ?? Infinity) >= VACANT_MS;
  }

  /** Records that the last send has had no reply, so that some process may have received it. */
  recordSilence(frame: string | undefined): void {
    if (this.unbounced) {
      (this.earlierFrames ??= new Set()).add(frame);
      this.unownedMs = undefined;
    }
  }

  /** Counts a lost owner. It may have had the last send, unless a late "no responders" follows. */
  recordLoss(frame: string | undefined): void {
    (this.earlierFrames ??= new Set()).add(frame);
    this.lost++;
  }

  /** Records that the last send has found no owner, and returns the time of the next send. */
  recordNoOwner(): number {
    const now = nowMs();
    this.unownedMs ??= now;
    return now + Math.min(Math.max(PAUSE_MS, (now - this.unownedMs) / 10), MAX_PAUSE_MS);
  }
}
