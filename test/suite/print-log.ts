// Prints what was logged during a test, if the test fails.
import { beforeEach } from "vitest";
import { linesSince } from "../support/test-log.ts";

const print = console.error.bind(console); // a test may replace it
/** The end of the previous test. So a test's log includes that of a `beforeAll` before it. */
let endedAt = process.uptime();

beforeEach(({ onTestFailed, onTestFinished }) => {
  const [from, begunAt] = [endedAt, process.uptime()];
  onTestFinished(() => void (endedAt = process.uptime()));
  onTestFailed(() => {
    const lines = linesSince(from, begunAt);
    if (lines.length > 0) print(["Logged, in seconds from the test's start:", ...lines].join("\n"));
  });
});
