import { quote } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { statusOf } from "../base/errors.ts";

const LOG_EVERY_MS = 60_000;
const MAX_KINDS = 1_000; // a kind may come from a header that is not signed

type Failure = "refused" | "unread" | "failed";

/** Counts the outcomes of one sender's deliveries, and logs those that an operator should see. */
export class DeliveryLog {
  readonly #log: Mesh["log"];
  readonly #sender: string;
  readonly #count: (outcome: "accepted" | "invalid" | "ignored" | Failure) => void;
  readonly #quietUntil = { refused: 0, unread: 0 };
  readonly #namedKinds = new Set<string>();

  constructor({ log, meter }: Mesh, sender: string) {
    this.#log = log;
    this.#sender = sender;
    const deliveries = meter.counter(
      "plexus_gateway_deliveries_total",
      "Webhooks that senders have posted to the gateway",
      ["sender", "outcome"],
    );
    this.#count = (outcome) => void deliveries.with({ sender, outcome }).value++;
  }

  accepted(): void {
    this.#count("accepted");
  }

  invalid(kind: string, topic: string, reason: string): void {
    this.#count("invalid");
    this.#nameOnce(
      kind,
      `has stored an event of the kind ${quote(kind)} that misses the schema of topic ${topic}: ${reason}`,
    );
  }

  /** @param listed the kinds that have a topic */
  ignored(kind: string, listed: readonly string[]): void {
    this.#count("ignored");
    this.#nameOnce(
      kind,
      `drops events of the kind ${quote(kind)}, because its events has only ${listed.join(", ")}`,
    );
  }

  notAccepted(outcome: Failure, err: unknown): void {
    this.#count(outcome);
    // Anyone can cause the other outcomes, so they must not flood the log.
    if (outcome !== "failed") {
      if (performance.now() < this.#quietUntil[outcome]) return;
      this.#quietUntil[outcome] = performance.now() + LOG_EVERY_MS;
    }
    const about = { err, sender: this.#sender, status: statusOf(err) };
    this.#log.warn(about, `a delivery of sender ${this.#sender} was not accepted`);
  }

  #nameOnce(kind: string, text: string): void {
    if (this.#namedKinds.has(kind) || this.#namedKinds.size >= MAX_KINDS) return;
    this.#namedKinds.add(kind);
    this.#log.warn({ sender: this.#sender, kind }, `sender ${this.#sender} ${text}`);
  }
}
