import { readdirSync } from "node:fs";
import { join } from "node:path";
import { runCommand } from "@plexus/local";
import { inFolder } from "./folder.ts";
import type { Tree } from "./tree.ts";

/** The result of running the sample project's tests. */
export interface TestResult {
  readonly passed: number;
  readonly failed: number;
  /** Names of the tests that failed, and of test files that could not be loaded. */
  readonly failures: readonly string[];
  /** The files that contain the failing tests, such as `test/cart.test.ts`. */
  readonly files: readonly string[];
}

const TIMEOUT_MS = 60_000;
/** Maximum output kept, in characters. The limit is high because the whole test report is parsed. */
const MAX_OUTPUT = 2 ** 26;

/**
 * Runs the tests of a project in a temporary folder, all in one process of Node's test runner.
 * @param only the test files to run, ignoring files that do not exist; default: all
 */
export function testTree(
  tree: Tree,
  signal: AbortSignal,
  only?: readonly string[],
): Promise<TestResult> {
  return inFolder(tree, (folder) => runTests(folder, signal, only));
}

async function runTests(
  folder: string,
  signal: AbortSignal,
  only?: readonly string[],
): Promise<TestResult> {
  const files = readdirSync(join(folder, "test"))
    .filter((name) => name.endsWith(".test.ts"))
    .map((name) => `test/${name}`)
    .filter((path) => only === undefined || only.includes(path));
  if (files.length === 0) return { passed: 0, failed: 0, failures: [], files: [] };
  const out = await runNode(
    ["--test", "--test-isolation=none", "--test-reporter=tap", ...files],
    folder,
    signal,
  );
  const lines = out.split("\n");
  const count = (name: string): number =>
    Number(lines.findLast((line) => line.startsWith(`# ${name} `))?.slice(name.length + 3) ?? NaN);
  const [passed, failed] = [count("pass"), count("fail")];
  if (Number.isNaN(passed) || Number.isNaN(failed)) {
    throw new Error(`The tests in ${folder} did not run:\n${out.slice(-2_000)}`);
  }
  const failures = lines.flatMap((line) => /^\s*not ok \d+ - (.*)$/.exec(line)?.[1] ?? []);
  const places = lines.flatMap(
    (line) => /^ +location: '.*(test\/[\w.-]+):\d+:\d+'$/.exec(line)?.[1] ?? [],
  );
  return { passed, failed, failures, files: [...new Set(places)] };
}

/** Runs Node with `args` and returns the output, regardless of the exit code. */
export async function runNode(
  args: readonly string[],
  folder: string,
  signal: AbortSignal,
): Promise<string> {
  // A test runner within a test runner would report to the outer one, and the project has no use for an agent's credentials.
  const withheld = /^(?:NODE_TEST_CONTEXT$|NODE_OPTIONS$|PLEXUS_)/;
  const env = Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !withheld.test(name)),
  );
  const options = { cwd: folder, env, timeoutMs: TIMEOUT_MS, tail: MAX_OUTPUT, signal };
  return (await runCommand([process.execPath, ...args], options)).output;
}
