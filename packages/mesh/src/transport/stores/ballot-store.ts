import { DiscardPolicy, RetentionPolicy } from "@nats-io/jetstream";
import type { Link } from "../connection/link.ts";
import { LazyStore } from "./lazy-store.ts";

const KEPT_NS = 90 * 86_400e9;

/** The stream of decisions. The first message on a subject stays: the broker refuses a second one, and any removal. */
export class BallotStore extends LazyStore {
  readonly stream: string;
  readonly prefix: string;

  constructor(link: Link, mesh: string) {
    super(link);
    this.stream = `${mesh}-ballots`;
    this.prefix = `${mesh}.ballot.`;
  }

  protected async make(): Promise<void> {
    this.streams.assertJetStream();
    await this.streams.make({
      name: this.stream,
      description: "Plexus decisions: questions, ballots, results",
      subjects: [`${this.prefix}>`],
      retention: RetentionPolicy.Limits,
      max_age: KEPT_NS,
      max_msgs_per_subject: 1,
      discard: DiscardPolicy.New,
      discard_new_per_subject: true,
      deny_delete: true,
      deny_purge: true,
      allow_rollup_hdrs: false,
      allow_direct: true,
    });
  }
}
