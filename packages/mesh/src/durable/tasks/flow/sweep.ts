import { mapConcurrently, sharedForm } from "@plexus/core";
import { nowMs } from "../../../base/clock.ts";
import type { Keys } from "./keys.ts";
import { firstParked, readRecord, type KeyAddress } from "./record.ts";

const EVERY_MS = 3_000;
const PAUSE_FACTOR = 5; // the pause after a sweep is at least this many times the sweep's duration
const IDLE_MS = 30_000;
const AT_ONCE = 8;

/**
 * Periodically frees and passes on the flow keys' concurrency slots that crashed hosts left behind, or whose tasks were canceled while no
 * host had them. Also deletes the records of idle keys. An agent's hosts share this work by sweeping at random times.
 */
export class Sweep {
  readonly #keys: Keys;
  /** True if the contract has flow-control limits. Otherwise cleanup runs only while key records of an earlier contract remain. */
  readonly #lasting: boolean;
  #timer: NodeJS.Timeout | undefined;
  #state: "resting" | "planned" | "sweeping" | "closed" = "resting";

  constructor(keys: Keys, lasting: boolean) {
    this.#keys = keys;
    this.#lasting = lasting;
  }

  /** Schedules a sweep soon. Called when this host starts or another host leaves. */
  soon(): void {
    if (this.#state === "resting" || this.#state === "planned") this.#plan(EVERY_MS);
  }

  close(): void {
    this.#state = "closed";
    clearTimeout(this.#timer);
  }

  #plan(ms: number): void {
    this.#state = "planned";
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => void this.#sweep(), ms * (0.5 + Math.random())).unref();
  }

  async #sweep(): Promise<void> {
    const { services, agent } = this.#keys.owner;
    const beganMs = nowMs();
    let remain = true;
    this.#state = "sweeping";
    await this.#keys.inBackground(this.#all().then((count) => (remain = count > 0)));
    if (this.#state !== "sweeping") return;
    this.#state = "resting";
    const hosts = Math.max(1, services.runtime.directory.countOf(agent));
    const pauseMs = Math.max(EVERY_MS, (nowMs() - beganMs) * PAUSE_FACTOR);
    if (this.#lasting || remain) this.#plan(pauseMs * hosts);
  }

  /** Sweeps all flow keys of the agent. Resolves with the number of records. */
  async #all(): Promise<number> {
    const { owner } = this.#keys;
    const { js, store, runtime } = owner.services;
    const { agent } = owner;
    const subjects = await js.subjects(store.tasks, runtime.subjects.flow(agent, "*", "*"));
    await mapConcurrently(subjects, AT_ONCE, async (subject) => {
      const [, , , capability = "", , key = ""] = sharedForm(subject).split(".");
      if (this.#state === "closed" || !owner.served(capability)) return;
      await this.#keys.inBackground(this.#one({ agent, capability, key }));
    });
    return subjects.length;
  }

  async #one(address: KeyAddress): Promise<void> {
    const keys = this.#keys;
    const { services, runs } = keys.owner;
    const { js, store } = services;
    const { stored, places: slots } = await readRecord(
      services,
      address,
      keys.rule(address.capability),
    );
    if (stored === undefined) return;
    const { holders, lines, quiet } = slots.state;
    for (const id of slots.replaced) await keys.cancel(address, id).catch(() => undefined);
    for (const [id, sequence] of Object.entries(holders)) {
      if (this.#state === "closed") return;
      if (!runs.has(id)) await keys.verify(address, id, sequence);
    }
    const now = await store.clock.now();
    if (quiet && !quiet.over && quiet.until < now) {
      const found = await store.find(quiet.id);
      if (!found || "result" in found) await keys.change(address, (one) => one.ended(quiet.id));
    }
    if (!slots.hasCapacity) return;
    const parked = await Promise.all(lines.map((line) => firstParked(services, address, line)));
    if (parked.some(Boolean)) await keys.change(address, () => undefined);
    else if (slots.idle && now - stored.storedAt > IDLE_MS) {
      await js.purge(store.tasks, stored.subject, stored.sequence);
    }
  }
}
