import { expect, test } from "vitest";
import { parseAnswer } from "./sent-request.ts";

// A quadratic search would need many minutes for this text.
const LENGTH = 2_000_000;

test("an answer with megabytes of spaces is parsed", () => {
  expect(parseAnswer(`\`\`\`json\n[1,${" ".repeat(LENGTH)}2]\n\`\`\``)).toEqual([1, 2]);
});
