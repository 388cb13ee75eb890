import { KINDS } from "@plexus/core";
import { expect, test } from "vitest";
import { OpenRequests } from "./open-requests.ts";

test("all partitions together keep few large answers, and still know every request", () => {
  const response = { kind: KINDS.response, value: { output: "x".repeat(1e6) } };
  const partitions = Array.from({ length: 64 }, () => new OpenRequests());
  for (const requests of partitions) {
    requests.add("id", { reply: undefined, untilMs: 0 });
    requests.answered("id", response, 1);
  }

  const known = partitions.map((requests) => requests.get("id"));
  expect(known).not.toContain(undefined);
  expect(known.findIndex((request) => request?.response)).toBe(64 - 8);
});

test("a quickly answered request is known for 30 ticks, or until 256 others are answered", () => {
  const requests = new OpenRequests();
  const answer = (id: string): void => {
    requests.add(id, { reply: undefined, untilMs: 0 });
    requests.answered(id, { kind: KINDS.response, value: null }, 1);
  };
  const known = () => ["0", "1", "255", "late"].filter((id) => requests.get(id));
  for (let id = 0; id < 256; id++) answer(String(id));
  for (let tick = 0; tick < 29; tick++) requests.tick();
  expect(known()).toEqual(["0", "1", "255"]);

  answer("late");
  expect(known()).toEqual(["1", "255", "late"]);
  requests.tick();
  expect(known()).toEqual(["late"]);
});
