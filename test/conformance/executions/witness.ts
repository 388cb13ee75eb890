// The agent that each execution calls. What its handlers find is what the execution has passed on.
import { agent } from "@plexus/core";
import type { Models } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { z } from "zod";

/** The input names the calling kind. The timeout is longer than any that a caller passes on. */
const harmless = { input: z.string(), output: z.void(), timeout: "1h", idempotent: true } as const;

export const Witness = agent("witness", {
  capabilities: {
    look: harmless,
    spend: harmless,
    descend: harmless,
    hold: harmless,
    debit: { ...harmless, idempotent: false },
  },
});

export type Capability = keyof typeof Witness.capabilities;

/** A chain of `descend` ends by itself after so many calls. */
export const MOST_CALLS = 30;

/** What the witness has seen of one kind. */
export class Seen {
  calls = 0;
  timeLeftMs: number | undefined;
  /** The message of the error that has ended `spend` or `descend`. */
  refusal = "none";
  /** The signal of the call of `hold`, which ends only when that fires. */
  held: AbortSignal | undefined;
}

export function hostWitness(mesh: Mesh, llm: Models, seenOf: (kind: string) => Seen) {
  const note = (kind: string) => (error: Error) => void (seenOf(kind).refusal = error.message);
  return mesh.host(
    Witness,
    {
      look(kind, { timeLeftMs }) {
        seenOf(kind).calls++;
        seenOf(kind).timeLeftMs = timeLeftMs;
      },
      spend: (kind) => llm.generate("default", kind).then(() => undefined, note(kind)),
      async descend(kind) {
        if (++seenOf(kind).calls < MOST_CALLS)
          await mesh.get(Witness).descend(kind).catch(note(kind));
      },
      async hold(kind, { signal }) {
        seenOf(kind).held = signal;
        await new Promise((resolve) => signal.addEventListener("abort", resolve));
      },
      debit: (kind) => void seenOf(kind).calls++,
    },
    { concurrency: 1_000, drainTimeout: 1 },
  );
}
