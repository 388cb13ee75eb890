/** A test of an earlier release that expects what a later version has corrected. */
export interface CorrectedResult {
  /** The version whose test it is. */
  readonly release: string;
  readonly file: string;
  /** The test's full name, as the command prints it. */
  readonly test: string;
  /** A part of the error, so that the entry does not excuse another failure of the same test. */
  readonly error: string;
  /** Words of the line that tells users of the change, in the section of a later version. */
  readonly changelog: string;
}

export interface TestResult {
  readonly file: string;
  readonly test: string;
  readonly state: "passed" | "failed" | "skipped";
  readonly error: string;
}

/** Finds the line of an entry among the changelog's sections above that of its release. */
export function changelogLine(entry: CorrectedResult, changelog: string): string | undefined {
  const lines = changelog.split("\n");
  const later = lines.slice(0, Math.max(0, lines.indexOf(`## ${entry.release}`)));
  const found = later.filter((line) => line.includes(entry.changelog));
  return found.length === 1 ? found[0] : undefined;
}

/** Sorts the failures of one release's tests into corrected results and problems. */
export function judge(
  results: readonly TestResult[],
  entries: readonly CorrectedResult[],
  changelog: string,
): { corrected: string[]; problems: string[] } {
  const corrected: string[] = [];
  const problems: string[] = [];
  for (const { file, test, state, error } of results) {
    const title = `${file}: ${test}\n    `;
    const entry = entries.find((one) => one.file === file && one.test === test);
    if (entry && state === "passed") problems.push(`${title}It passes. Remove it from the list.`);
    if (state !== "failed") continue;
    const line = entry && changelogLine(entry, changelog);
    if (!entry || !error.includes(entry.error)) problems.push(title + error.split("\n")[0]);
    else if (line) corrected.push(title + line);
    else problems.push(`${title}No single later line of the changelog has "${entry.changelog}".`);
  }
  if (results.every(({ state }) => state === "skipped")) problems.push("No test has run.");
  return { corrected, problems };
}
