import { expect, test } from "vitest";
import { z } from "zod";
import { deploying } from "../../../../../test/chaos/replay/deploying.ts";
import { onManualClock } from "../../../../../test/chaos/replay/manual-clock.ts";

const MIXED = '"mail" is used both with and without an input';

/** Mails each letter of a list, and then a summary under the same name. */
function mailing(before: string, after: string, hadSummary = true) {
  const wrong: string[] = [];
  const outcome = onManualClock(() =>
    deploying(async (context, isNew) => {
      const summary = isNew || hadSummary ? [""] : [];
      for (const input of [...(isNew ? after : before).split(""), ...summary]) {
        const result = await context.effect("mail", () => input, input ? { input } : {});
        if (result !== input) wrong.push(input);
      }
    }),
  );
  return { outcome, wrong };
}

test.for([
  ["ab", "a", true],
  ["ab", "a", false],
  ["ab", "", true],
  ["a", "ab", true],
  ["a", "bc", true],
] as const)(
  "a list that changes from %j to %j stops before a swap (summary: %s)",
  async ([before, after, had]) => {
    const { outcome, wrong } = mailing(before, after, had);
    await expect(outcome).rejects.toThrow(MIXED);
    expect(wrong).toEqual([]);
  },
);

test("a reordered list completes", async () => {
  const { outcome, wrong } = mailing("ab", "ba");
  await outcome;
  expect(wrong).toEqual([]);
});

test("a rollback to code without inputs keeps the results", async () => {
  const sent: string[] = [];
  await onManualClock(() =>
    deploying(async (context, isNew) => {
      for (const input of ["a", "b"])
        await context.effect("mail", () => sent.push(input), isNew ? {} : { input });
    }),
  );
  expect(sent).toEqual(["a", "b"]);
});

test("work completes when versions with and without inputs take turns", async () => {
  const sent: string[] = [];
  let executions = 0;
  await onManualClock(() =>
    deploying(async (context) => {
      const hasInputs = executions++ % 2 === 0;
      for (const input of ["a", "b", "c", "d"]) {
        const mail = () => (sent.push(input), input);
        expect(await context.effect("mail", mail, hasInputs ? { input } : {})).toBe(input);
        context.interrupt(`Go on after ${input}?`, z.boolean());
      }
    }),
  );
  expect(sent).toEqual(["a", "b", "c", "d"]);
});
