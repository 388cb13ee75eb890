import type { Bucket, Mesh } from "@plexus/mesh";
import type { Decision } from "./decision.ts";

/** The name of the autoscalers' leader election, and of the key-value bucket in which they share their state. */
export const AUTOSCALER = "autoscaler";

/** A number of replicas that an operator has set. */
export interface Pin {
  readonly replicas: number;
  readonly by: string;
  readonly reason?: string;
  readonly untilMs?: number;
}

/** The leader's latest decisions. */
interface Status {
  readonly leader: string;
  readonly atMs: number;
  readonly decisions: readonly Omit<Decision, "memory">[];
}

/** The state that autoscalers and operators share through the broker: manually fixed replica counts, and the leader's status. */
export class Records {
  readonly #mesh: Mesh;
  readonly #bucket: Bucket;

  constructor(mesh: Mesh) {
    this.#mesh = mesh;
    this.#bucket = mesh.bucket(AUTOSCALER);
  }

  async pinOf(name: string): Promise<Pin | undefined> {
    const pin = (await this.#bucket.get(`pin-${name}`))?.value as Pin | undefined;
    return (pin?.untilMs ?? Infinity) > Date.now() ? pin : undefined;
  }

  /** Fixes the number of replicas of a process, or returns it to automatic scaling if `pin` is undefined. */
  async pin(name: string, pin: Pin | undefined): Promise<void> {
    await this.#bucket.put(`pin-${name}`, pin);
    this.#mesh.audit.record({
      action: pin ? "scale.pin" : "scale.release",
      target: name,
      details: { ...pin },
    });
  }

  async status(): Promise<Status | undefined> {
    return (await this.#bucket.get("status"))?.value as Status | undefined;
  }

  async report(status: Status): Promise<void> {
    await this.#bucket.put("status", status);
  }
}

export function describePin(name: string, { replicas, by, reason, untilMs }: Pin): string {
  const until = untilMs ? new Date(untilMs).toISOString() : `\`plexus autoscale release ${name}\``;
  return `pinned at ${replicas} by ${by}${reason ? ` (${reason})` : ""} until ${until}`;
}
