import { coalesced } from "../../base/single-flight.ts";
import { getMessage } from "../../transport/jetstream/broker-api.ts";
import { sharedInfo } from "../../transport/jetstream/shared-info.ts";
import type { TaskServices } from "../tasks/services.ts";
import type { PositionLog } from "./position-log.ts";
import { positionSubject } from "./subscription.ts";

const MAX_READS = 32; // the dispatchers wait for these reads, which run one after the other
const LOGS_PER_READ = 2; // with more reads than that, it is cheaper to check each log

/**
 * Finds the writes to position logs for all dispatchers of a process, so that an idle one sends no
 * request. It reads the stream, because an operator's process does not announce its writes.
 */
export class PositionWatch {
  static readonly #all = new WeakMap<TaskServices, PositionWatch>();
  readonly #services: TaskServices;
  /** The logs that have had no write since they were last checked. */
  readonly #unchanged = new Set<PositionLog>();
  /** The stream's creation time and leader, and the sequence up to which its writes are known. */
  #seen: { readonly origin: string; readonly sequence: number } | undefined;
  readonly #catchUp = coalesced(() => this.#readWrites());

  static of(services: TaskServices): PositionWatch {
    return this.#all.getOrInsertComputed(services, () => new PositionWatch(services));
  }

  constructor(services: TaskServices) {
    this.#services = services;
  }

  /** Answers like {@link PositionLog.hasChanged}. Remove the log if that is true or rejects. */
  async hasChanged(log: PositionLog): Promise<boolean> {
    if (this.#unchanged.has(log)) await this.#catchUp();
    if (this.#unchanged.has(log)) return false;
    this.#unchanged.add(log); // before the check, so that a write during it is not missed
    return log.hasChanged();
  }

  remove(log: PositionLog): void {
    this.#unchanged.delete(log);
    this.#seen = undefined; // its dispatcher may have failed because the stream has lost writes
  }

  async #readWrites(): Promise<void> {
    const { js, store } = this.#services;
    const seen = this.#seen;
    const { created, cluster, state } = await sharedInfo(js, store.tasks);
    const origin = `${created} ${cluster?.leader}`;
    if (seen?.origin !== origin || seen.sequence > state.last_seq) this.#unchanged.clear();
    else await this.#readEntries(seen.sequence, state.last_seq);
    this.#seen = { origin, sequence: state.last_seq };
  }

  async #readEntries(after: number, upTo: number): Promise<void> {
    const { js, store } = this.#services;
    const all = positionSubject(this.#services, "*", "*", "*");
    const most = Math.min(MAX_READS, Math.floor(this.#unchanged.size / LOGS_PER_READ));
    for (let [sequence, reads] = [after, 0]; sequence < upTo; reads++) {
      if (reads === most) return this.#unchanged.clear();
      const entry = await getMessage(js, store.tasks, { seq: sequence + 1, next_by_subj: all });
      if (entry === undefined) return;
      for (const log of this.#unchanged) if (log.covers(entry.subject)) this.#unchanged.delete(log);
      sequence = entry.seq;
    }
  }
}
