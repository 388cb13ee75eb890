import { createRequire } from "node:module";
import { join } from "node:path";
import { ERROR_CODES } from "@plexus/core";
import { expect, test } from "vitest";
import { RELEASES, hasRelease, releasedBuild } from "./released-build.ts";

/** Which codes there are, and whether repeating a request is safe after them. */
function retryable(codes: typeof ERROR_CODES): object {
  return Object.fromEntries(Object.entries(codes).map(([code, spec]) => [code, spec.retryable]));
}

test.skipIf(!hasRelease).each(RELEASES)("the error codes of %s mean the same today", (commit) => {
  // Node loads the release, because vitest would first transform each of its files.
  const released = createRequire(import.meta.url)(
    join(releasedBuild(commit), "packages", "core", "dist", "index.js"),
  ) as typeof import("@plexus/core");
  expect(retryable(ERROR_CODES)).toMatchObject(retryable(released.ERROR_CODES));
});
