import type { KeyDirectory, MeshError, Principal, RejectionReason } from "@plexus/core";

/** A message that this process has not believed. */
export interface Rejected {
  readonly reason: RejectionReason;
  readonly subject: string;
  /** Who has signed it, if that is proven. */
  readonly principal: string | undefined;
  readonly error: MeshError;
}

/** What a process with an identity can prove and check. */
export interface Trust {
  readonly principal: Principal;
  /** The newest that it knows. */
  readonly directory: KeyDirectory;
  /** A proof with time and certificate, for core's `Verifier`. */
  sign(purpose: string, bytes: Uint8Array): Uint8Array;
  onRejected(listener: (rejected: Rejected) => void): void;
}
