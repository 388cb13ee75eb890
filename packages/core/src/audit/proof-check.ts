import type { KeyDirectory } from "../trust/directory.ts";
import { Verifier } from "../trust/verifier.ts";
import type { ProofCheck } from "./batch.ts";

/** Checks proofs against a key directory that may be renewed meanwhile. */
export function proofCheckOf(current: () => KeyDirectory): ProofCheck {
  let verifier = new Verifier(current());
  return (purpose, bytes, proof, at) => {
    if (current() !== verifier.directory) verifier = new Verifier(current());
    return verifier.verify(purpose, bytes, proof, at).name;
  };
}
