import { CIRCUIT, Circuit, type CircuitRules } from "@plexus/core";

/** Circuit breaker thresholds for a slow instance: most of its answers must be slower than other instances', and not just briefly. */
const PACE: CircuitRules = { ...CIRCUIT, failures: 8, share: 0.8, forMs: 200 };

/** This process's circuit breakers for one capability of one instance: one for errors and one for slowness. */
export class CapabilityBreakers {
  readonly faults = new Circuit(Math.random);
  readonly pace = new Circuit(Math.random, PACE);
  /** The last problem: an error code, or "slow". */
  why = "";
  /** True if the instance has reported the failure itself. */
  selfReported = false;
  /** True while `Health` has the instance on its list of avoided instances for this capability. */
  heeded = false;

  /** True if either circuit is open, so that the instance should be avoided. */
  get grave(): boolean {
    return this.faults.open || this.pace.open;
  }

  /** True if both circuits are healthy and the instance reports no failure, so that this record can be dropped. */
  get dispelled(): boolean {
    return !this.selfReported && this.faults.sound && this.pace.sound;
  }

  /** True if the calling request should be the trial that tests whether the instance has recovered. */
  tryNow(nowMs: number, dear: boolean): boolean {
    return (this.faults.open ? this.faults : this.pace).tryNow(nowMs, dear);
  }
}
