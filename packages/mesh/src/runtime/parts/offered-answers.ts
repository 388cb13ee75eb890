import type { Envelope, EnvelopeFields } from "@plexus/core";
import type { OfferedAnswers, Runtime } from "../runtime.ts";
import { AGAIN_AFTER_TICKS, SILENT_TICKS, TICK_MS } from "./incoming-transfers.ts";
import { OutgoingTransfer } from "./outgoing-transfer.ts";

interface Offered {
  readonly offer: OutgoingTransfer;
  readonly instance: string;
  readonly ended: PromiseWithResolvers<boolean>;
  readonly timer: NodeJS.Timeout;
  /** The number of timer ticks since the caller last asked for a chunk of the large answer. */
  silent: number;
}

/** Keeps each large answer until its caller has pulled it, gives up or falls silent. */
export class AnswerOffers implements OfferedAnswers {
  readonly #runtime: Runtime;
  readonly #offered = new Map<string, Offered>();

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  add(reply: string, fields: EnvelopeFields): void {
    const { id, sender: instance } = fields;
    const offer = new OutgoingTransfer(this.#runtime, reply, fields);
    offer.announce();
    this.end(id);
    const tick = (): void => {
      if (++offered.silent > SILENT_TICKS || this.#runtime.link.closed) this.end(id);
      else if (offered.silent % AGAIN_AFTER_TICKS === 0) offer.announce();
    };
    const timer = setInterval(tick, TICK_MS).unref();
    const offered: Offered = { offer, instance, timer, silent: 0, ended: Promise.withResolvers() };
    this.#offered.set(id, offered);
  }

  of(id: string): Promise<boolean> | undefined {
    return this.#offered.size === 0 ? undefined : this.#offered.get(id)?.ended.promise;
  }

  async ended(instance: string): Promise<void> {
    const own = [...this.#offered.values()].filter((one) => one.instance === instance);
    await Promise.all(own.map(({ ended }) => ended.promise));
  }

  pulled(pull: Envelope): void {
    const offered = this.#offered.get(pull.id);
    if (offered === undefined || offered.offer.transfer !== pull.recipient) return;
    offered.silent = 0;
    if (offered.offer.endedBy(pull)) this.end(pull.id, true);
    else offered.offer.serve(pull);
  }

  end(id: string, taken = false): void {
    const offered = this.#offered.get(id);
    if (offered === undefined) return;
    this.#offered.delete(id);
    clearInterval(offered.timer);
    offered.ended.resolve(taken);
  }
}
