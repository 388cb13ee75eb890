import { toMeshError } from "@plexus/core";
import type { MeshOptions } from "../arguments/mesh-options.ts";

/** The result of one check of `plexus doctor`. */
export interface Check {
  readonly check: string;
  /** `unknown` means that the check cannot be made from this machine. It counts neither as passed nor as failed. */
  readonly status: "ok" | "warn" | "fail" | "unknown";
  readonly detail: string;
  readonly remedy?: string;
}

export interface DoctorOptions extends MeshOptions {
  readonly monitor?: string;
}

/** The results of the broker's checks, and whether the broker was reachable. */
export interface BrokerChecks {
  readonly reachable: boolean;
  readonly checks: readonly Check[];
}

export const NEEDS_INSPECT =
  'Give the role operates: ["inspect"], or allow the user to publish on $JS.API.STREAM.LIST.';

/** The result of a check that passes if `isOk`, and otherwise warns and names its remedy. */
export function okOrWarn(check: string, isOk: boolean, detail: string, remedy: string): Check {
  return isOk ? { check, status: "ok", detail } : { check, status: "warn", detail, remedy };
}

/** The result of a check that could not be made, as for a missing right. */
export function notChecked(check: string, why: unknown): Check {
  const reason = typeof why === "string" ? why : toMeshError(why).message;
  return { check, status: "unknown", detail: `Not checked. ${reason}` };
}
