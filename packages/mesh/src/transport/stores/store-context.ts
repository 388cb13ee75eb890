import type { Subjects } from "@plexus/core";
import type { Logger } from "../../base/log.ts";
import type { Metrics } from "../../base/metrics/metrics.ts";
import type { Link } from "../connection/link.ts";

/** The services that a store needs from its connection. */
export interface StoreContext {
  readonly client: string;
  readonly link: Link;
  readonly subjects: Subjects;
  readonly metrics: Metrics;
  readonly log: Logger;
}
