import { expect, test } from "vitest";
import { Activity } from "./activity.ts";

interface Doing {
  readonly questions?: number;
  readonly tasks?: number;
  readonly runs?: number;
  readonly effects?: number;
  readonly sends?: true;
  readonly hasPaid?: true;
}

test.each<[string, Doing, string]>([
  ["waits for nothing that Plexus sees", {}, "working"],
  ["waits for a person", { questions: 2 }, "asking"],
  ["waits for a person and a task", { questions: 1, tasks: 1 }, "asking"],
  ["waits for tasks", { tasks: 2 }, "awaiting tasks"],
  ["also waits for a run", { questions: 1, tasks: 1, runs: 1 }, "working"],
  ["also runs an effect", { questions: 1, effects: 1 }, "working"],
  ["also makes a call", { tasks: 1, sends: true }, "working"],
  ["has paid, and asks", { questions: 1, hasPaid: true }, "bound"],
  ["has paid, and awaits a task", { tasks: 1, hasPaid: true }, "bound"],
])("a handler that %s", (_, doing, mobility) => {
  const { questions = 0, tasks = 0, runs = 0, effects = 0 } = doing;
  const activity = new Activity(undefined);
  for (let n = 0; n < questions; n++)
    void activity.awaitPerson(
      { hasOwnSignal: false, effects: [], isKept: true },
      new Promise(() => {}),
    );
  if (doing.sends) activity.beginSend();
  activity.deeds.hasUnrecordedWork = doing.hasPaid === true;
  expect(activity.mobility({ all: questions + tasks + runs, tasks }, effects)).toBe(mobility);
});
