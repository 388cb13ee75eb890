import { decodePayload, encodePayload } from "@plexus/core";
import { readOnly } from "./read-only.ts";

/** One command. It is deterministic, and may change the state that it is given. */
type Step = (state: unknown) => { readonly state: unknown };

/** Bounds what one refusal has to repeat. */
const MAX_STEPS = 256;

/**
 * A state that a refused command leaves as it was, without a copy for each command: the last snapshot and the steps since
 * lead to it again. Snapshots depend on the commands alone, so all replicas take them at the same points.
 */
export class Undoable {
  current: unknown;
  #snapshot!: Uint8Array;
  #steps: Step[] = [];
  /** A second state, made at the first refusal, which no refused command has touched. */
  #spare: { state: unknown; steps: number } | undefined;

  constructor(snapshot: Uint8Array) {
    this.restore(snapshot);
  }

  accept(step: Step, state: unknown): void {
    this.current = state;
    if (this.#steps.push(step) >= MAX_STEPS) this.snapshot();
  }

  /** Takes back what a step has done before it threw. */
  undo(step: Step, error: unknown): void {
    const spare = (this.#spare ??= { state: decodePayload(Buffer.from(this.#snapshot)), steps: 0 });
    for (const accepted of this.#steps.slice(spare.steps)) {
      try {
        spare.state = accepted(spare.state).state;
      } catch {
        // Not deterministic: the next checkpoint tells if this replica differs.
      }
    }
    spare.steps = this.#steps.length;
    if (failsWithoutWriting(step, spare.state, error)) return;
    this.current = spare.state;
    this.snapshot();
  }

  snapshot(): Uint8Array {
    this.restore(encodePayload(this.current)); // what encoding loses, such as undefined properties, all replicas lose at the same point
    return this.#snapshot;
  }

  restore(snapshot: Uint8Array): void {
    this.#snapshot = Buffer.from(snapshot);
    this.current = decodePayload(Buffer.from(snapshot));
    this.#steps = [];
    this.#spare = undefined;
  }
}

function failsWithoutWriting(step: Step, state: unknown, error: unknown): boolean {
  let writes = false;
  try {
    step(
      readOnly(state, () => {
        writes = true;
        throw new Error("This state is only for reading.");
      }),
    );
    return false;
  } catch (again) {
    return !writes && messageOf(again) === messageOf(error);
  }
}

function messageOf(error: unknown): unknown {
  return error instanceof Error ? error.message : error;
}
