import {
  decodeRecorded,
  encodeEffectResult,
  encodePayload,
  type RepeatCause,
  type ThreadHandover,
} from "@plexus/core";

/** Identifies a node's attempt in the report of repeated work. */
interface Attempt {
  readonly thread: string;
  readonly run: string;
  readonly node: string;
}

/** The state of a takeover in mid-step: reports repeated work, and collects effect results that the previous owner still sends. */
export class Takeover {
  readonly cause: RepeatCause;
  readonly #handover: ThreadHandover;
  /** The results that the previous owner has sent, by effect key. */
  readonly #offered = new Map<string, { readonly value: unknown }>();
  readonly #awaited = new Map<string, (value: unknown) => void>();

  constructor(handover: ThreadHandover, cause: RepeatCause) {
    this.#handover = handover;
    this.cause = cause;
  }

  /** Subscribes to the previous owner's results. Resolves once all results sent so far have been received. */
  listen(): Promise<void> {
    return this.#handover.takeOffers((result) => {
      const [key, value] = decodeRecorded(result) as [string, unknown];
      this.#offered.set(key, { value });
      this.#awaited.get(key)?.(value);
    });
  }

  repeats(kind: "node" | "effect", name: string, { thread, run, node }: Attempt): void {
    this.#handover.repeats({ kind, cause: this.cause, name, where: { thread, run, node } });
  }

  /** Returns whichever result of an effect comes first: the previous owner's, or that of `run`. */
  async first(key: string, run: () => unknown): Promise<unknown> {
    const known = this.#offered.get(key);
    if (known !== undefined) return known.value;
    const offered = new Promise((resolve) => this.#awaited.set(key, resolve));
    try {
      return await Promise.race([run(), offered]);
    } finally {
      this.#awaited.delete(key);
    }
  }
}

/** Sends the result of an effect that this process could not record to the thread's next owner, if that owner takes results. Throws `UNENCODABLE`. */
export function offerResult(
  handover: ThreadHandover | undefined,
  key: string,
  value: unknown,
): void {
  if (handover?.offering) handover.offer(encodeOffer(key, value));
}

/** Encodes an effect's result for the thread's next owner. Throws `UNENCODABLE`. */
function encodeOffer(key: string, value: unknown): Uint8Array {
  const encode = (result: unknown) => encodePayload(result === undefined ? [key] : [key, result]);
  return Buffer.from(encodeEffectResult(key, value, encode));
}
