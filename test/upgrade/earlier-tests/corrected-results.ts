import type { CorrectedResult } from "./judge.ts";

/** The tests of earlier releases that fail today on purpose. CONTRIBUTING.md says when to add one. */
export const CORRECTED_RESULTS: readonly CorrectedResult[] = [
  {
    release: "0.6.0",
    file: "test/features/console/topics.test.ts",
    test: "the console's role shows the subscriptions of a confidential mesh, and steers them with write",
    error: "to deeply equal { keys: [], more: false }",
    changelog: "also lists the keys of a listener that has no host",
  },
  {
    release: "0.5.0",
    file: "packages/mesh/src/durable/workers/follow-ups.test.ts",
    test: "every kind of follow-up takes effect once with its first value, across a retry, a postponement and a dead letter",
    error: "to deep equally contain StringContaining",
    changelog: "Two warnings replace the earlier ones about effects and follow-ups",
  },
  {
    release: "0.5.0",
    file: "packages/mesh/src/durable/workers/follow-ups.test.ts",
    test: "a command that the handler has retried after a refusal is not executed again",
    error: "expected 3 to be 2",
    changelog: "A listener asks a command that emits nothing again in each execution",
  },
];

/** Files of packages that have changed so that the tests of a release cannot import them any more. */
export const CHANGED_INTERNALS: readonly { release: string; file: string }[] = [];
