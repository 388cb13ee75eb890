import { MeshError } from "@plexus/core";
import { expect, test } from "vitest";
import { keptLogger, linesSince } from "./test-log.ts";

const withoutTimes = (lines: string[]) => lines.map((line) => line.replace(/^\S+ /, ""));

test("the log has the lines of a logger and its children in order, and no earlier ones", () => {
  const log = keptLogger("mesh 1");
  log.warn({}, "earlier");
  const from = process.uptime();
  log.error({ err: new MeshError("TIMEOUT", "No answer.\n\nNone."), task: "a" }, "it waits");
  log.child({}).debug({}, "it goes on");
  expect(withoutTimes(linesSince(from))).toEqual([
    "error mesh 1: it waits err=[TIMEOUT: No answer. None.] task='a'",
    "debug mesh 1: it goes on",
  ]);
});

test("a flood keeps its newest lines, and pushes no warning out", () => {
  const [log, from] = [keptLogger("mesh"), process.uptime()];
  log.warn({}, "the cause");
  for (let n = 0; n < 1_000; n++) log.debug({ n }, "noise");
  const lines = withoutTimes(linesSince(from));
  expect(lines).toHaveLength(201);
  expect([lines[0], lines.at(-1)]).toEqual(["warn mesh: the cause", "debug mesh: noise n=999"]);
});

test("a field whose getter throws costs only the fields of its line", () => {
  const from = process.uptime();
  const trap = {
    get contents(): never {
      throw new Error("do not look");
    },
  };
  keptLogger("mesh").info(trap, "a trap");
  expect(withoutTimes(linesSince(from))).toEqual(["info mesh: a trap (its fields cannot be read)"]);
});
