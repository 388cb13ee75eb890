import {
  closeSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { stripVTControlCharacters } from "node:util";
import { Interrupted, dieWithParent, root, run } from "./child.mjs";
import {
  provideHelm,
  provideLlama,
  providePostgres,
  providePython,
  providePythonService,
} from "./conda.mjs";
import { prepare, prepareSources } from "./prepare.mjs";
import { say, seconds } from "./say.mjs";
import { planSystem } from "./system.mjs";

const logFile = join(root, ".cache", "test.log");

/**
 * The checks that precede the tests, in stages whose members run side by side. Each counts as one
 * test. The last stage reads the declarations that `tsc` writes.
 */
const stages = [
  [{ name: "format", command: ["oxfmt", "--check"] }],
  // Each further checker works out the same types again.
  [{ name: "types", command: ["tsc", "-b", "--checkers", "2"] }],
  [
    { name: "lint", command: ["oxlint", "--type-aware", "--deny-warnings"] },
    { name: "unused code", command: ["knip"] },
  ],
];

/**
 * Runs the checks. If they pass, sets up what is missing and runs the quick selection of tests, or
 * with `--all` every test. With other arguments it runs only vitest, which gets them.
 * Ends with the line `N passed, N failed, N skipped`.
 * @returns {Promise<number>} exit code
 */
export async function test(given) {
  const args = given.filter((arg) => arg !== "--all");
  const isQuick = given.length === 0;
  const isWhole = !isQuick && args.length === 0;
  // An argument names a folder of tests, or the group that contains it.
  const mayRun = (name) =>
    isWhole || args.some((arg) => arg.includes(name) || existsSync(join(root, arg, name)));
  const system = await planSystem(mayRun); // first, while the person who could answer is still there
  const checks = args.length === 0 ? await passStages((await prepareSources()).env) : [];
  if (checks.some(hasFailed)) return summary(...checks);
  // One after the other, since micromamba locks its cache.
  const fromConda = async () => [
    mayRun("chart") && (await provideHelm()),
    mayRun("llama") && (await provideLlama()),
    mayRun("recipes") && (await providePostgres()),
    mayRun("recipes") && (await providePython()),
    mayRun("python") && (await providePythonService()),
  ];
  const [{ node, env }, lacks] = await Promise.all([
    args.length === 0 ? prepare() : prepareFor(args),
    fromConda(),
    system.install(),
  ]);
  const tests = await system.provide(() =>
    vitest(node, { ...env, PLEXUS_TEST_RUN: isQuick ? "quick" : "" }, args),
  );
  for (const note of [...system.skipped, ...lacks.filter(Boolean)]) say(note);
  if (isQuick) console.log("This was the quick run. `npm test -- --all` runs every test.");
  return summary(...checks, tests);
}

/** Builds only if these arguments of vitest may choose a test that starts a process. */
async function prepareFor(args) {
  const tools = await prepareSources();
  const { choosesOnlyUnits } = await import("../test/suite/without-broker.ts");
  return choosesOnlyUnits(root, args) ? tools : prepare();
}

/**
 * The checks, and if they pass the tests that need no broker and no build, which `vitest.config.ts` selects.
 * @returns {Promise<number>} exit code
 */
export async function check({ node, env }, args) {
  const checks = args.length === 0 ? await passStages(env) : [];
  if (checks.some(hasFailed)) return summary(...checks);
  return summary(...checks, await vitest(node, { ...env, PLEXUS_TEST_RUN: "check" }, args));
}

/** Runs the stages until one fails. The later checks then count as skipped, and vitest as one more. */
async function passStages(env) {
  const results = [];
  for (const [at, stage] of stages.entries()) {
    const result = await pass(stage, env);
    results.push(result);
    if (hasFailed(result)) return [...results, { skipped: stages.slice(at + 1).flat().length + 1 }];
  }
  return results;
}

function hasFailed({ failed }) {
  return failed > 0;
}

/** Runs checks side by side, and prints the output of those that fail. */
async function pass(wanted, env) {
  const failureOf = async ({ name, command }) => {
    const startedMs = performance.now();
    const [program, ...rest] = command;
    const { code, output } = await run(program, rest, {
      cwd: root,
      env: { GOGC: "400", ...env }, // tsc and the linter then collect less often
      capture: true,
    });
    const what = `${name} (${command.join(" ")})`;
    if (code === 0) console.log(`✓ ${name} (${seconds(startedMs)})`);
    else console.log(`\n✗ ${what}\n${output.trim()}\n`);
    return code === 0 ? [] : [what];
  };
  const failures = (await Promise.all(wanted.map(failureOf))).flat();
  return { passed: wanted.length - failures.length, failed: failures.length, failures };
}

async function vitest(node, env, args) {
  const folder = mkdtempSync(join(tmpdir(), "plexus-test-"));
  mkdirSync(join(root, ".cache"), { recursive: true });
  // A whole run writes to a log, because brokers and child processes print past vitest.
  const log = args.length === 0 ? openSync(logFile, "w") : undefined;
  try {
    const report = join(folder, "report.json");
    const { code } = await run(
      node,
      [
        ...dieWithParent,
        join(root, "node_modules", "vitest", "vitest.mjs"),
        "run",
        "--reporter=default",
        "--reporter=json",
        ...(log ? ["--silent=passed-only", "--reporter=./test/suite/progress.ts"] : []),
        `--outputFile.json=${report}`,
        ...args,
      ],
      { cwd: root, env, stdio: log && ["ignore", log, log, 1] },
    );
    if (code > 128) throw new Interrupted(code); // by a signal
    if (code !== 0 && log) printFailures();
    const found = counts(report);
    // A file that cannot be loaded or an error outside every test fails the run without failing a test.
    return code === 0 ? found : { ...found, failed: Math.max(1, found.failed) };
  } finally {
    if (log) closeSync(log);
    rmSync(folder, { recursive: true, force: true });
  }
}

/** Prints from the log what the failed tests have logged, and vitest's account of them. Without that account, vitest itself has failed. */
function printFailures() {
  const text = stripVTControlCharacters(readFileSync(logFile, "utf8"));
  const at = text.search(/^⎯+ /m);
  const logged = text.match(/^std(?:out|err) \| [^]*?\n\n/gm) ?? [];
  console.log(`\n${logged.join("")}${text.slice(at < 0 ? -4_000 : at)}`);
  console.log(`The whole output is in ${relative(root, logFile)}.`);
}

function counts(report) {
  try {
    const found = JSON.parse(readFileSync(report, "utf8"));
    return {
      passed: found.numPassedTests,
      failed: found.numFailedTests,
      skipped: found.numPendingTests + found.numTodoTests,
      failures: found.testResults.flatMap(failuresOf),
    };
  } catch {
    return { passed: 0, failed: 1, skipped: 0, failures: [] }; // vitest did not get as far as a report
  }
}

/** A line for each failed test of a file, or for the file itself where it could not be loaded. */
function failuresOf({ name, status, message, assertionResults }) {
  const file = relative(root, name);
  const failed = assertionResults.filter((result) => result.status === "failed");
  if (failed.length === 0) return status === "failed" ? [`${file}: ${firstLine(message)}`] : [];
  return failed.map(
    ({ fullName, failureMessages }) =>
      `${file} > ${fullName}: ${firstLine(failureMessages.join())}`,
  );
}

function firstLine(text) {
  return text.split("\n", 1)[0];
}

/** Adds up the results of checks and tests, and returns the exit code. */
function summary(...results) {
  // Again, where the end of a long log shows them.
  for (const failure of results.flatMap(({ failures = [] }) => failures))
    console.log(`✗ ${failure}`);
  const sum = (count) => results.reduce((total, result) => total + (result[count] ?? 0), 0);
  console.log(`${sum("passed")} passed, ${sum("failed")} failed, ${sum("skipped")} skipped`);
  return sum("failed") === 0 ? 0 : 1;
}
