import { writeFileSync } from "node:fs";
import { relative } from "node:path";
import type { Reporter, TestModule } from "vitest/node";
import type { TestResult } from "./judge.ts";

type Errors = readonly { readonly message: string }[];

/** Writes `results.json`. Unlike vitest's own report, it has the errors outside every test. */
export default class Results implements Reporter {
  onTestRunEnd(modules: readonly TestModule[], unhandled: Errors): void {
    const results = [...modules.flatMap(resultsOf), ...outsideTests("the run", unhandled)];
    writeFileSync("results.json", JSON.stringify(results));
  }
}

function resultsOf(module: TestModule): TestResult[] {
  const file = relative(".", module.moduleId);
  const tests = Array.from(module.children.allTests(), (test): TestResult => {
    const { state, errors = [] } = test.result();
    const error = errors.map(({ message }) => message).join("\n");
    return { file, test: test.fullName, state: state === "pending" ? "failed" : state, error };
  });
  const errors = [module, ...module.children.allSuites()].flatMap((suite) => suite.errors());
  return [...tests, ...outsideTests(file, errors)];
}

function outsideTests(file: string, errors: Errors): TestResult[] {
  return errors.map(({ message }) => ({
    file,
    test: "outside the tests",
    state: "failed",
    error: message,
  }));
}
