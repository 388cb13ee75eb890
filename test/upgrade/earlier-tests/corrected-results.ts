import type { CorrectedResult } from "./judge.ts";

/** The tests of earlier releases that fail today on purpose. CONTRIBUTING.md says when to add one. */
export const CORRECTED_RESULTS: readonly CorrectedResult[] = [];
