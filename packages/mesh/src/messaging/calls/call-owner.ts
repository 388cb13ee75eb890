import type { Agent, ChurnMap, Kind, MeshError, Semaphore } from "@plexus/core";
import type { LocalFaults } from "../../runtime/membership/local-faults.ts";
import type { Answer } from "../../runtime/reply.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import type { WaitingCall } from "./caller-queue.ts";
import type { CanceledHandlers } from "./canceled-handlers.ts";

/** The request that an answer is for. */
export type Answered = Omit<Answer, "kind" | "value">;

/** The services that a served call needs from its instance. */
export interface CallOwner {
  readonly contract: Agent;
  readonly runtime: Runtime;
  readonly faults: LocalFaults;
  readonly gate: Semaphore<WaitingCall>;
  readonly running: ChurnMap<string, { readonly id: string }>;
  readonly canceledHandlers: CanceledHandlers;
  /** Sends an answer. If the answer cannot be sent, sends an error instead and returns that error. */
  respond(call: Answered, kind: Kind, value: unknown, seq?: number): MeshError | undefined;
}
