import { nowMs } from "../../base/clock.ts";
import { isRefusal } from "../../runtime/retry-until-decided.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { IdStore } from "../../transport/stores/id-store.ts";
import { ifAllowed } from "../../runtime/if-allowed.ts";

const REFUSED_MS = 600_000; // the broker logs each refusal, so the next attempt waits this long

/** Uses the stream of stated ids, which hand-written permissions or a limit may refuse. */
export class IdAccess {
  readonly store: IdStore;
  readonly #services: { readonly runtime: Runtime };
  readonly #loss: () => string;
  #refusedUntilMs = -Infinity;

  /** @param loss begins the warning, with what is remembered without the stream */
  constructor(services: { readonly runtime: Runtime }, loss: () => string) {
    this.store = new IdStore(services.runtime.link, services.runtime.subjects.mesh);
    this.#services = services;
    this.#loss = loss;
  }

  get isRefused(): boolean {
    return nowMs() < this.#refusedUntilMs;
  }

  /** Runs `work` once the stream is open. Resolves with undefined if the broker refuses either. */
  async use<T>(work: () => Promise<T>): Promise<T | undefined> {
    if (this.isRefused) return undefined;
    const open = () => this.store.open().then(() => true);
    try {
      if (await ifAllowed(this.#services, `STREAM.INFO.${this.store.stream}`, open))
        return await work();
      this.#refused("An admin allows it with plexus auth push.");
    } catch (error) {
      // Without a connection, opening the stream again would only time out.
      if (this.#services.runtime.link.connected) this.store.forget();
      if (!isRefusal(error)) throw error;
      this.#refused(error.message);
    }
    return undefined;
  }

  #refused(remedy: string): void {
    const { stream } = this.store;
    const text = `${this.#loss()}, because the broker refuses it stream ${stream}. ${remedy}`;
    if (this.#refusedUntilMs === -Infinity) this.#services.runtime.log.warn({ stream }, text);
    this.#refusedUntilMs = nowMs() + REFUSED_MS;
  }
}
