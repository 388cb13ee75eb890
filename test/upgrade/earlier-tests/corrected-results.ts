import type { CorrectedResult } from "./judge.ts";

/** The tests of earlier releases that fail today on purpose. CONTRIBUTING.md says when to add one. */
export const CORRECTED_RESULTS: readonly CorrectedResult[] = [
  // Its manual says: "Plexus repeats a call that may have run only if its capability is marked as
  // idempotent." That overrules the page on outages, because users' code then runs less often.
  {
    release: "0.8.0",
    file: "test/interop/services/mixed-outages.test.ts",
    test: "a listener that calls another agent outlasts the stray answers of an outage",
    error: "expected +0 to be 1",
    changelog: "was made again after each 500 or timeout",
  },
  // The host still warns once, but in the mesh's log. No page names the warning's place or words.
  ...["an outage", "a signal"].map((cause) => ({
    release: "0.8.0",
    file: "test/interop/services/stated-retries.test.ts",
    test: `a repeat that can cost money > after ${cause} warns once, unless idempotent is false`,
    error: "expected [] to deeply equal",
    changelog: "replaces the process warning about a repeated call",
  })),
  // Its page on dead letters says that `--run` "keeps the other records".
  {
    release: "0.8.0",
    file: "test/features/traces/retries.test.ts",
    test: "a loop that is asked again repeats no tool call, and makes its new ones",
    error: "runs again: ask.1.model",
    changelog: "keeps a tool loop's steps up to the last tool",
  },
  // Its guarantees say of work that "is postponed after a recorded step" that it "does not pay for
  // that step again", with no exception.
  {
    release: "0.7.0",
    file: "test/e2e/once-for-an-id.test.ts",
    test: "a dead letter submits again only those expired tasks that its handler asks about",
    error: "to deeply equal [ 'keyed', 'guessed', 'heard' ]",
    changelog: "has awaited stays for as long as that work is open",
  },
  // Its page on backups says: "A deleted event cannot be replayed, and a restarted broker forgets
  // its id, so choose an age longer than the topic's `dedupe`." The test follows a shorter age.
  {
    release: "0.7.0",
    file: "test/features/retention/topics.test.ts",
    test: "the prune that doctor suggests frees a full broker, and work goes on",
    error: "insufficient resources",
    changelog: "or events within their `dedupe`",
  },
  {
    release: "0.7.0",
    file: "test/features/traces/requests.test.ts",
    test: "a rewind adds a task, and expired tasks still lead to the first event",
    error: "instead of rejecting",
    changelog: "shows the request if there is only one",
  },
  {
    release: "0.7.0",
    file: "test/features/traces/why.test.ts",
    test: "a role gets what it may read, and is told the rest",
    error: "to match /only hosts may",
    changelog: "names no missing right to effects",
  },
  {
    release: "0.7.0",
    file: "test/features/assistant/test-chat.test.ts",
    test: "plexus/testing loads neither the mesh nor the models",
    error: "not to match",
    changelog: "loads the code of a handler's context",
  },
  {
    release: "0.6.0",
    file: "test/features/console/topics.test.ts",
    test: "the console's role shows the subscriptions of a confidential mesh, and steers them with write",
    error: "to deeply equal { keys: [], more: false }",
    changelog: "also lists the keys of a listener that has no host",
  },
  // Its pages cite the property test that test/sim/listeners.test.ts has replaced.
  {
    release: "0.6.0",
    file: "test/e2e/guides.test.ts",
    test: "the tests that pages cite > exist",
    error: "to deeply equal []",
    changelog: "key no longer stops for good",
  },
  {
    release: "0.6.0",
    file: "test/features/console/pages.test.ts",
    test: "the console > the page Topics > draws a listener before any event, and leads from its stuck key to the dead letter",
    error: "triage, 0 instances",
    changelog: "map keeps an agent that has no host",
  },
  {
    release: "0.6.0",
    file: "test/features/replay/listeners.test.ts",
    test: "each regression is found in its own event, and nothing reaches the mesh",
    error: "…(8) ] to deeply equal",
    changelog: "compares the result of each effect",
  },
  {
    release: "0.6.0",
    file: "test/features/replay/listeners.test.ts",
    test: "a change of one event exceeds the noise: label",
    error: "to include 'value emit sorted: value.label'",
    changelog: "compares the result of each effect",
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
export const CHANGED_INTERNALS: readonly { release: string; file: string }[] = [
  { release: "0.8.0", file: "packages/llm/src/services/timetable.ts" },
];
