import { expect, it } from "vitest";
import { question } from "../../../../test/support/entries.ts";
import { logWithJob } from "../../../../test/support/job-log.ts";
import type { OwnedLog } from "../host/owned-log.ts";
import { nextReview } from "../log/review-time.ts";
import { review, type Hosts } from "./review.ts";

const DAY_MS = 86_400_000;

/** Reviews at each time that the state asks for, for 30 days. Returns those times. */
function reviewForAMonth(log: OwnedLog, standing: ReturnType<Hosts["ofJobs"]>): number[] {
  const times: number[] = [];
  while (nextReview(log.state) < Date.now() + 30 * DAY_MS && times.length < 100) {
    times.push(nextReview(log.state));
    review(log, { ofJobs: () => standing, newest: () => 0 }, times.at(-1)!);
  }
  return times;
}

it.each([
  ["present", true, /^running/],
  ["absent", false, /^queued/],
  ["absent", true, /^failed .*deadline/],
  ["removed", false, /^failed .*had not begun/],
  ["removed", true, /^failed .*may have taken effect/],
] as const)(
  "with its hosts %s, a job (begun: %s) is %s, after few writes",
  (standing, begun, end) => {
    const { log, record, begin } = logWithJob();
    if (begun) begin();
    expect(reviewForAMonth(log, standing).length).toBeLessThan(25);
    expect(`${record.job.status} ${record.job.error}`).toMatch(end);
  },
);

it("a reminder costs nothing before its time, and comes although no host has timers", () => {
  const dueAt = Date.now() + DAY_MS;
  const { log, record } = logWithJob({ kind: "reminder", dueAt });
  expect(reviewForAMonth(log, "removed").map((at) => at > dueAt)).toEqual([true]);
  expect([record.result?.text, record.unread]).toEqual(["Call", "due"]);
});

it("only an owed call is approved again, and only for a new host", () => {
  const { log } = logWithJob();
  log.add(question("open"));
  log.add(question("owed", { owed: { since: 100, by: "Ada" } }));
  review(log, { ofJobs: () => "present", newest: () => 99 }, 0);
  expect(log.state.waiting).toEqual([]);
  review(log, { ofJobs: () => "present", newest: () => 101 }, 0);
  expect(log.state.waiting).toMatchObject([{ id: "owed", approved: true, by: "Ada" }]);
});
