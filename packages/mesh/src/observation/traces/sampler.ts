import { isSampled, ulidLowBits, UNDECIDED } from "@plexus/core";
import { isTraceparent } from "../../base/traceparent.ts";

const GOLDEN = 0x9e3779b1; // spreads consecutive ids evenly

/** Samples by the last 20 bits of a trace's id, so that processes with the same share agree without coordination. */
export class Sampler {
  readonly #below: number;

  constructor(share: number) {
    this.#below = share * 2 ** 32;
  }

  /** @param id the message's id, which is also the trace's id if there is no `parent` */
  takes(parent: string | undefined, id: string): boolean {
    if (parent === undefined) return this.#takes(ulidLowBits(id));
    const wanted = parent.endsWith(UNDECIDED)
      ? this.#takes(Number.parseInt(parent.slice(30, 35), 16))
      : isSampled(parent);
    return wanted && isTraceparent(parent);
  }

  #takes(bits: number): boolean {
    return Math.imul(bits, GOLDEN) >>> 0 < this.#below;
  }
}
