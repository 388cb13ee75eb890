import type { Message, Notary, Reply, Signed } from "@plexus/core/pbft";

/**
 * A real message with one small change at any depth: a number off by one, an earlier value of the field, other bytes, a list with
 * an entry less or twice. What the liar has signed it signs again; the signatures of others it can only leave as they are.
 */
export class Lies {
  readonly #random: () => number;
  readonly #earlier = new Map<string, unknown>();

  constructor(random: () => number) {
    this.#random = random;
  }

  about<M extends Message | Reply>(message: M, liar: Notary): M {
    const lie = this.#change(message, liar) as M;
    if (lie.type !== "proposal" || this.#random() < 0.3) return lie;
    const prePrepare = liar.sign({ ...lie.prePrepare, digest: liar.digest(lie.batch) });
    return { ...lie, prePrepare };
  }

  #change(value: unknown, liar: Notary): unknown {
    if (typeof value === "number") return Math.max(0, value + [-1, 1, 1, 1_000][this.#below(4)]!);
    if (typeof value === "boolean") return !value;
    if (value instanceof Uint8Array) return Uint8Array.of(33);
    if (typeof value !== "object" || value === null) return value;
    if (Array.isArray(value)) {
      if (value.length === 0) return value;
      const at = this.#below(value.length);
      const how = this.#below(4);
      if (how === 0) return value.slice(0, at);
      return value.with(at, how === 1 ? value[0] : this.#change(value[at], liar));
    }
    const fields = Object.entries(value).filter(([key]) => key !== "type" && key !== "signature");
    const [key, old] = fields[this.#below(fields.length)]!;
    const kind = `${key} ${typeof old}`;
    const earlier =
      typeof old === "string" || this.#random() < 0.2 ? this.#earlier.get(kind) : undefined;
    this.#earlier.set(kind, old);
    const changed = { ...value, [key]: earlier ?? this.#change(old, liar) } as Signed;
    // A request in its own name would be no lie, but a command of one more client.
    return changed.from === liar.name && changed.type !== "request" ? liar.sign(changed) : changed;
  }

  #below(count: number): number {
    return Math.floor(this.#random() * count);
  }
}
