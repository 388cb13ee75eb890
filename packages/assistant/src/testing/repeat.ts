import { AssertionError } from "node:assert";
import { MeshError, errorText, isMeshError } from "@plexus/core";
import { assertOptions } from "../client/copies.ts";

/** How often a case is tried, and how many of its runs must pass. */
export interface RepeatOptions {
  readonly runs: number;
  /** The fraction of runs that must pass, above 0 and at most 1. Default 1. */
  readonly passRate?: number | undefined;
}

/** The outcome of a case that has reached its pass rate. */
export interface RepeatResult {
  readonly runs: number;
  readonly passed: number;
  /** The errors of the runs that have not passed. */
  readonly failures: readonly unknown[];
}

/** These errors are mistakes in the test, which no pass rate may hide. */
const MISTAKES = ["INVALID_CONTRACT", "CONFLICT"] as const;

/**
 * Runs a case several times, one run after the other. Rejects with an `AssertionError` as soon as the pass rate is out of reach.
 * @param isFatal true for an error that ends all runs, such as that of a spent cap
 */
export async function repeat(
  options: RepeatOptions,
  run: () => Promise<void>,
  isFatal: (error: unknown) => boolean,
): Promise<RepeatResult> {
  assertOptions("repeat", options ?? null, ["runs", "passRate"]);
  const { runs, passRate = 1 } = options;
  const isRate = typeof passRate === "number" && passRate > 0 && passRate <= 1;
  if (!Number.isSafeInteger(runs) || runs < 1 || !isRate) {
    const text =
      "repeat() takes a whole number from 1 as runs, and a passRate above 0 and up to 1: { runs: 5, passRate: 0.8 }.";
    throw new MeshError("INVALID_INPUT", text);
  }
  const failures: unknown[] = [];
  const lines: string[] = [];
  for (let number = 1; number <= runs; number++) {
    try {
      await run();
    } catch (error) {
      if (isFatal(error) || MISTAKES.some((code) => isMeshError(error, code))) throw error;
      failures.push(error);
      lines.push(`Run ${number}: ${errorText(error)}`);
      if ((runs - failures.length) / runs >= passRate) continue;
      const summary = `${failures.length} of the first ${number} runs have failed, so ${runs} runs cannot reach the pass rate ${passRate}.`;
      const message = [summary, ...lines].join("\n");
      throw Object.assign(new AssertionError({ message }), { cause: error });
    }
  }
  return { runs, passed: runs - failures.length, failures };
}
