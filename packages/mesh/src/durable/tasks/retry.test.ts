import { resolveRetry } from "@plexus/core";
import { expect, test } from "vitest";
import { policyOf } from "./retry.ts";

const ofContract = resolveRetry();
const withHeader = (text: string) => policyOf({ header: () => text }, ofContract);

test("the client's own policy counts if it can be read", () => {
  expect(withHeader('{"attempts":7}')).toMatchObject({ attempts: 7 });
  expect(withHeader("{")).toBe(ofContract);
  expect(withHeader("")).toBe(ofContract);
});
