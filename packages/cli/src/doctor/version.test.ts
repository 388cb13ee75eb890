import { expect, test } from "vitest";
import { versionCheck } from "./version.ts";

test.each([
  ["2.12.15", "fail", /older than 2\.14/],
  ["2.14.0", "warn", /security advisories.*stop all writes/],
  ["2.14.2", "warn", /security advisories/],
  ["2.14.4", "warn", /^2\.14\.4 can stop all writes/],
  ["2.14.5", "warn", /^2\.14\.5 may rewrite stored messages without a flush/],
  ["2.15.1", "ok", /or newer/],
  ["3.0.0-RC.1", "ok", /or newer/],
])("nats-server %s is judged %s", (version, status, detail) => {
  expect(versionCheck(version)).toMatchObject({ status, detail: expect.stringMatching(detail) });
});
