import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { asJson, type Report } from "./report.ts";

export const RECORDS = join(import.meta.dirname, "../../docs/measured");
const MANIFEST = join(import.meta.dirname, "../../package.json");

export interface Recorded extends Report {
  readonly date: string;
  /** The version of Plexus that was measured, or that the measured commit has led to. */
  readonly release: string;
  readonly quick: boolean;
}

/** Replaces the record of a bench, unless a contender of every round is missing. Says what it has done. */
export function record(report: Report, quick: boolean, folder = RECORDS): string {
  if (report.missing?.some(({ contender }) => !report.once?.includes(contender)))
    return "not recorded, as a contender is missing";
  const file = join(folder, `${report.bench}.json`);
  const date = new Date().toISOString().slice(0, 10);
  const { version: release } = JSON.parse(readFileSync(MANIFEST, "utf8")) as { version: string };
  const recorded: Recorded = { date, release, quick, ...(JSON.parse(asJson(report)) as Report) };
  mkdirSync(folder, { recursive: true });
  writeFileSync(file, `${JSON.stringify(recorded, undefined, 2)}\n`);
  return `recorded in ${file}`;
}

/** A record, with a look-up of its medians. */
export interface Medians extends Recorded {
  readonly contenders: readonly string[];
  /** Throws if the record lacks the case. */
  median(this: void, name: string, contender: string): number;
}

/** Undefined until the bench has been recorded. */
export function readRecord(bench: string, folder: string): Medians | undefined {
  const file = join(folder, `${bench}.json`);
  if (!existsSync(file)) return undefined;
  const recorded = JSON.parse(readFileSync(file, "utf8")) as Recorded;
  return {
    ...recorded,
    contenders: [...new Set(recorded.cases.map(({ contender }) => contender))],
    median(name, contender) {
      const found = recorded.cases.find((one) => one.name === name && one.contender === contender);
      if (found !== undefined) return found.median;
      throw new Error(`${bench}.json has no "${name}" of ${contender}. Record it anew.`);
    },
  };
}

/** A figure as pages and charts write it. */
export function rounded(value: number, digits = value < 100 ? 2 : 3): string {
  return value.toLocaleString("en-US", { maximumSignificantDigits: digits });
}
