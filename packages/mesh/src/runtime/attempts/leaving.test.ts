import { expect, test } from "vitest";
import { mobilityOf, type HandlerActivity } from "./leaving.ts";

const idle = { effects: 0, isSending: false, wouldRepeat: false };
const waits = (questions: number, tasks: number, other = 0) => ({ questions, tasks, other });

test.each<[string, HandlerActivity, string]>([
  ["waits for nothing that Plexus sees", { ...idle, waits: waits(0, 0) }, "working"],
  ["waits for a person", { ...idle, waits: waits(2, 0) }, "asking"],
  ["waits for a person and a task", { ...idle, waits: waits(1, 1) }, "asking"],
  ["waits for tasks", { ...idle, waits: waits(0, 2) }, "awaiting tasks"],
  ["also waits for a run", { ...idle, waits: waits(1, 1, 1) }, "working"],
  ["also runs an effect", { ...idle, waits: waits(1, 0), effects: 1 }, "working"],
  ["also makes a call", { ...idle, waits: waits(0, 1), isSending: true }, "working"],
  ["has paid, and asks", { ...idle, waits: waits(1, 0), wouldRepeat: true }, "bound"],
  ["has paid, and awaits a task", { ...idle, waits: waits(0, 1), wouldRepeat: true }, "bound"],
])("a handler that %s", (_, activity, mobility) => {
  expect(mobilityOf(activity)).toBe(mobility);
});
