import { createSubjects } from "@plexus/core";
import { expect, test } from "vitest";
import { addressOf } from "./task-lane.ts";

test("a task's address is the same in shared and in isolated streams", () => {
  const address = {
    agent: "desk",
    capability: "settle",
    priority: "high",
    tenant: "acme",
    id: "1",
  };
  const shared = createSubjects("plexus");
  for (const subjects of [shared, shared.of("desk")])
    expect(addressOf(subjects.task("desk", "settle", "high", "acme", "1"))).toStrictEqual(address);
});
