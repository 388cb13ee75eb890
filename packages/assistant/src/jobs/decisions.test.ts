import { expect, it } from "vitest";
import { logWithJob } from "../../../../test/support/job-log.ts";
import { leftByJobs } from "../log/jobs.ts";
import * as decide from "./decisions.ts";

const DONE = { key: "k", status: "completed", text: "printed" } as const;

it("a repeated call finds its job, and another one meets the limit", () => {
  const { log, job } = logWithJob();
  expect(decide.open(log, job)).toEqual({ id: "job-1" });
  expect(decide.open(log, { ...job, work: { ...job.work, key: "other" } })).toHaveProperty(
    "refusal",
  );
});

it("the first end counts", () => {
  const { log, record, entries } = logWithJob();
  decide.end(log, DONE);
  const { length } = entries;
  decide.end(log, { ...DONE, text: "again" });
  expect([decide.cancel(log, record), record.result?.text, entries.length]).toEqual([
    false,
    "printed",
    length,
  ]);
});

it("a job that hosts have only declined has not begun, and cannot begin once it is canceled", () => {
  const { log, record, begin } = logWithJob();
  for (const declinedBy of ["a", "b", "a"]) decide.update(log, { key: "k", declinedBy });
  decide.cancel(log, record);
  expect(begin()!.job.startedAt).toBeUndefined();
  expect([record.declinedBy, record.result!.text]).toEqual([
    ["a", "b"],
    expect.stringContaining("had not begun"),
  ]);
});

it("a late result replaces the doubt about a canceled job once, and starts no turn", () => {
  const { log, record, begin } = logWithJob();
  begin();
  decide.cancel(log, record);
  decide.end(log, { ...DONE, status: "failed" });
  expect(record.result!.text).toContain("may have taken effect");
  decide.end(log, DONE);
  decide.end(log, { ...DONE, text: "again" });
  expect(record.result!.text).toMatch(/all the same.*printed$/);
  expect([record.job.status, record.unread, log.state.jobs!.due]).toEqual([
    "canceled",
    "quiet",
    false,
  ]);
});

it.each([
  ["canceled", [{ key: "k", task: "t" }]],
  ["completed", undefined],
] as const)(
  "a deletion keeps the task of a job only if it may still run: %s",
  (status, unfinished) => {
    const { log } = logWithJob({ kind: "capability" });
    decide.end(log, { ...DONE, status, task: "t" });
    expect(leftByJobs(log.state)?.unfinished).toEqual(unfinished);
  },
);
