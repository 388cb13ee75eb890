import { expect, test } from "vitest";
import { ambiguousName } from "./counted-records.ts";

/** Counted records of parallel work, in the order of their results. */
function recordsOf(...ids: string[]) {
  return ids.map((id, rank) => {
    const [name, count = 1] = id.split("#");
    const origin = { name, use: Number(count) - 1, rank, parallel: true as const };
    return { name: id, origin, value: () => null };
  });
}

const [A, B] = ["clerk AAAA-_00", "clerk BBBB-_00"];

test.each([
  ["a call after its recorded failure", ["clerk", `${A}/tool pay c 1`, `${A}/tool pay c 1#2`]],
  ["identical requests", ["model fast 0123456789abcdef", "model fast 0123456789abcdef#2"]],
  ["agents in a row", ["clerk", `${A}/model 1`, `${A}/model 2`, "clerk#2", `${B}/model 1`]],
])("an adapter's records continue although other work ran in parallel: %s", (_, ids) => {
  expect(ambiguousName(recordsOf(...ids))).toBeUndefined();
});

test.each([
  ["agents that began together", ["clerk", "clerk#2", `${A}/model 1`, `${B}/model 1`]],
  ["agents that overlapped", ["clerk", `${A}/model 1`, "clerk#2", `${A}/model 2`]],
  ["a user's name that resembles an adapter's", ["orders/page 1", "orders/page 1#2"]],
])("work is doubtful for %s", (_, ids) => {
  expect(ambiguousName(recordsOf(...ids))).toBe(ids[0]);
});
