import { expect, test } from "vitest";
import { submittedPolicy } from "./retry.ts";

test("the client's own policy counts if it can be read", () => {
  expect(submittedPolicy('{"attempts":7}')).toMatchObject({ attempts: 7 });
  expect(submittedPolicy("{")).toBeUndefined();
  expect(submittedPolicy(undefined)).toBeUndefined();
});
