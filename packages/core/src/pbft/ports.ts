import type { Fact } from "./log.ts";
import type { Batch, Message, Reply, Signed } from "./messages.ts";

/** Signatures and digests, for one member of one group. */
export interface Notary {
  readonly name: string;
  sign<const Body extends { type: string }>(body: Body): Signed<Body>;
  /** True if `from` has signed it. Says nothing of messages inside it. */
  verify(message: Signed): boolean;
  digest(value: Batch | Uint8Array | readonly string[]): string;
}

/** The deterministic machine that is replicated. */
export interface Service {
  execute(operation: Uint8Array, client: string): Uint8Array;
  snapshot(): Uint8Array;
  restore(snapshot: Uint8Array): void;
}

export type Notice =
  | { type: "executed"; seq: number; digest: string }
  | { type: "left-view" | "entered-view"; view: number }
  | { type: "transferred" | "diverged"; seq: number };

/**
 * What a replica does to the world. Safety rests on one rule for drivers: the facts of a step reach the disk, all or none,
 * before any message of that step or a later one leaves. Only a reply need not wait for a `committed` fact: a quorum has
 * stored that it has prepared the batch, so no other can get its number.
 */
export interface Effects {
  store(fact: Fact): void;
  /** Without `to`: to all other replicas. It may be lost, late or doubled. */
  send(message: Message, to?: string): void;
  reply(reply: Reply): void;
  notice(notice: Notice): void;
}
