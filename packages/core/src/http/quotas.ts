import { BoundedMap } from "../base/bounded.ts";
import { Refusal } from "./refusal.ts";

const MAX_REMEMBERED = 100_000;

/** Counts each caller's requests and open streams at one server. A caller's key must include its tenant. */
export class Quotas {
  readonly #maxOpen: number;
  readonly #open = new Map<string, number>();
  /** For each caller, the time at which its rate limit is fully replenished, by `performance.now()`. */
  readonly #rested = new BoundedMap<string, number>(MAX_REMEMBERED);

  constructor(maxOpen: number) {
    this.#maxOpen = maxOpen;
  }

  /** Counts a request against a rate whose `per` is in milliseconds. Throws `RATE_LIMITED`. */
  take(
    caller: string,
    { requests, per }: { readonly requests: number; readonly per: number },
  ): void {
    const now = performance.now();
    const rested = this.#rested.get(caller) ?? 0;
    const owedMs = Math.max(0, rested - now) + per / requests;
    if (owedMs > per) {
      this.#rested.set(caller, rested); // a refused caller is active too, and eviction would reset its limit
      const seconds = String(Math.ceil((owedMs - per) / 1_000));
      const text = `You may send ${requests} requests in ${per / 1_000} s. Try again in ${seconds} s.`;
      throw new Refusal(429, "RATE_LIMITED", text, { "retry-after": seconds });
    }
    this.#rested.set(caller, now + owedMs);
  }

  /** Counts an open call or stream until the returned function is called. Throws `RATE_LIMITED` if the caller has too many. */
  hold(caller: string): () => void {
    const open = this.#open.get(caller) ?? 0;
    if (open >= this.#maxOpen) {
      throw new Refusal(
        429,
        "RATE_LIMITED",
        `You have ${open} calls and streams open, and may have no more.`,
      );
    }
    this.#open.set(caller, open + 1);
    let held = true;
    return () => {
      if (!held) return;
      held = false;
      const left = this.#open.get(caller)! - 1;
      if (left === 0) this.#open.delete(caller);
      else this.#open.set(caller, left);
    };
  }
}
