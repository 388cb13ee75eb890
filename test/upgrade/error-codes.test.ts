import { ERROR_CODES } from "@plexus/core";
import { expect, test } from "vitest";
import { fixture } from "./support/fixtures.ts";
import { OldRelease } from "./support/old-release.ts";
import { RELEASES } from "./support/releases.ts";

/** Which codes there are, and whether repeating a request is safe after them. */
function retryable(codes: typeof ERROR_CODES): object {
  return Object.fromEntries(Object.entries(codes).map(([code, spec]) => [code, spec.retryable]));
}

test.each(RELEASES)("the error codes of %s mean the same today", async (release) => {
  const released = await fixture(release, "error-codes", async () => {
    await using old = await OldRelease.open(release);
    return retryable(old.core.ERROR_CODES);
  });
  expect(retryable(ERROR_CODES)).toMatchObject(released);
});
