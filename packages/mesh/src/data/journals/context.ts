import { escapeKey } from "@plexus/core";
import { lackingRight } from "../../transport/connection/permission-probe.ts";
import type { Compactions } from "./compactions.ts";
import type { JournalSubscription } from "./follower.ts";
import type { JournalServices } from "./services.ts";
import type { Leases } from "../leases/leases.ts";

/** The services that all journals of one connection share. */
export interface JournalContext {
  readonly services: JournalServices;
  readonly leases: Leases;
  /** The bucket that stores subscription positions, projection states and compaction records. */
  readonly compactions: Compactions;
  /** Registers a follower to stop when the connection closes. If it is closing now, stops it and rejects with `NOT_CONNECTED`. */
  keep<F extends Pick<JournalSubscription, "stop" | "ended">>(following: F): Promise<F>;
}

/** Throws `UNAUTHORIZED` if the role of this process may not record a position or projection under this key. */
export async function assertCanFollow({ services }: JournalContext, key: string): Promise<void> {
  const { link, subjects } = services.runtime;
  const subject = link.toBucket(`$KV.${subjects.mesh}-journals.${escapeKey(key)}`);
  const refusal = link.refusals.role && (await lackingRight(link, subject));
  if (refusal) throw refusal;
}
