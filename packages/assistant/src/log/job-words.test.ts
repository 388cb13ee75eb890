import type { ConversationEntry, Job } from "@plexus/core";
import { expect, it } from "vitest";
import { fold } from "../../../../test/support/entries.ts";
import { FREE } from "../turn/turn-end.ts";
import { resultsText } from "./job-words.ts";
import { openingOf } from "./transcript.ts";
import { POSTPONED } from "./unattended.ts";

const dueAt = Date.UTC(2030, 0, 1, 9);
const HOUR = 3_600_000;
const job: Job = {
  id: "job-1",
  kind: "reminder",
  name: "set_reminder",
  status: "completed",
  askedAt: 0,
  dueAt,
  endedAt: dueAt,
};
const record = { job, position: 1, result: { text: "Call Ada" } };

it("a reminder says that it is late, unless it is on time", () => {
  expect(resultsText([record], dueAt + 500)).not.toContain("late");
  expect(resultsText([record], dueAt + HOUR)).toContain("is late: it is now 2030-01-01T10:00");
});

it("a reminder whose turn has waited out an outage says once how late it is", () => {
  const note = resultsText([record], dueAt);
  const empty = { assistant: "", text: "", waiting: [], asked: [], settled: [], cost: FREE };
  const entries: ConversationEntry[] = [
    { type: "job", job },
    { type: "report", id: "r", jobs: [job.id], note, ...empty },
    { type: "turn-start", turn: "t", inputs: ["r"] },
    ...[1, 2].map((hours) =>
      POSTPONED.of({ code: "BREAKER_OPEN", attempt: 1, until: dueAt + hours * HOUR }),
    ),
  ];
  const read = JSON.stringify(openingOf(fold(entries).turn!));
  expect(read.match(/is late: it is now [\dT-]+/g)).toEqual(["is late: it is now 2030-01-01T11"]);
});
