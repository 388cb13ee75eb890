import { Fifo, type WaitQueue, type Waiting } from "@plexus/core";

/** A call that waits for a slot. */
export interface WaitingCall extends Waiting {
  /** The client id of the caller's connection. */
  readonly sender: string;
  /** Called when another caller's call has taken this call's place in the queue. This call will not be started. */
  displaced(): void;
}

/**
 * A fair queue of calls that wait for a slot. Callers are served round-robin, and each caller's calls stay in order. When the queue is
 * full, the caller with the most calls loses its newest call to make room for a caller with fewer.
 */
export class CallerQueue implements WaitQueue<WaitingCall> {
  /** Each caller's waiting calls, in round-robin order. */
  readonly #callers = new Map<string, Fifo<WaitingCall>>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  push(call: WaitingCall): void {
    const { sender } = call;
    let calls = this.#callers.get(sender);
    if (calls === undefined) this.#callers.set(sender, (calls = new Fifo()));
    calls.push(call);
    this.#size++;
  }

  peek(): WaitingCall | undefined {
    return this.#callers.values().next().value?.peek();
  }

  shift(): WaitingCall | undefined {
    const { value: next } = this.#callers.entries().next();
    if (next === undefined) return undefined;
    const [sender, calls] = next;
    this.#callers.delete(sender);
    if (calls.size > 1) this.#callers.set(sender, calls);
    this.#size--;
    return calls.shift();
  }

  makeRoom({ sender }: WaitingCall): boolean {
    let most: Fifo<WaitingCall> | undefined;
    for (const calls of this.#callers.values()) if (calls.size > (most?.size ?? 0)) most = calls;
    const own = this.#callers.get(sender)?.size ?? 0;
    if (most === undefined || most.size <= own + 1) return false; // otherwise two callers would keep displacing each other
    this.#size--;
    most.pop()!.displaced();
    return true;
  }
}
