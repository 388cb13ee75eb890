import type { Job } from "@plexus/core";
import { expect, it } from "vitest";
import { requestOfWakeUp } from "./wake-ups.ts";

const DAY = 86_400_000;
const request = {
  budgets: [{ id: "b", usd: 1 }],
  chain: { hops: 4, trail: [] },
  cycle: { tree: "first", wakeUps: 9, quick: 3 },
};

function after(differing: Partial<Job>) {
  const times = { askedAt: 0, startedAt: 0, endedAt: DAY };
  const job: Job = {
    id: "job-1",
    kind: "tool",
    name: "dig",
    status: "completed",
    ...times,
    ...differing,
  };
  return requestOfWakeUp({
    job,
    position: 1,
    work: { key: "k", turn: "t", deadlineMs: DAY, request },
  });
}

it.each<[string, Partial<Job>]>([
  ["a daily reminder", { kind: "reminder", dueAt: DAY }],
  ["a tool that has run for a day", {}],
])("%s passes on only the money and the number of all wake-ups", (_, job) => {
  expect(after(job)).toEqual({
    budgets: request.budgets,
    cycle: { tree: "t-job-1", wakeUps: 10, quick: 0 },
  });
});

it.each<[string, Partial<Job>]>([
  ["an immediate reminder that is late", { kind: "reminder", dueAt: 5 }],
  ["a quick tool that has waited for a slot", { startedAt: DAY - 5 }],
  ["a slow failure", { status: "failed" }],
  ["a slow assistant", { kind: "assistant" }],
])("%s counts toward all limits of its message", (_, job) => {
  expect(after(job)).toEqual({ ...request, cycle: { tree: "first", wakeUps: 10, quick: 4 } });
});
