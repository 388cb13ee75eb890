import { expect, test } from "vitest";
import { versionCheck } from "./version.ts";

test.each([
  ["2.9.25", "fail", /older than 2\.15\.1/],
  ["2.15.0", "fail", /older than 2\.15\.1/],
  ["2.15.1", "ok", /or newer/],
  ["3.0.0-RC.1", "ok", /or newer/],
])("nats-server %s is judged %s", (version, status, detail) => {
  expect(versionCheck(version)).toMatchObject({ status, detail: expect.stringMatching(detail) });
});
