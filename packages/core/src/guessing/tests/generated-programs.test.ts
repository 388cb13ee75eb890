import { expect, test } from "vitest";
import { useMeshes } from "../../../../../test/support/mesh.ts";
import { sized } from "../../../../../test/support/size.ts";
import { tryNodes, tryTasks } from "../../../../../test/chaos/replay/trials.ts";

const meshes = useMeshes();
const PROGRAMS = sized(50, 150);
const TASKS = sized(15, 30);

test("generated nodes that are killed at their writes get every result and answer where it belongs", async () => {
  const tally = await tryNodes(1, PROGRAMS);
  expect(tally.wrong).toEqual([]);
  expect(tally.kills).toBeGreaterThan((PROGRAMS * 20) / 3);
  expect(tally.stopped).toBeLessThan((PROGRAMS * 8) / 150);
  expect(tally.refused).toBeGreaterThan(0);
}, 180_000);

test.each([
  ["an effect that a wait has put off keeps its key when its stack has another depth", 4355],
  ["an effect that a wait has put off runs once when its join ends in another way", 6115],
  ["a call behind a join does not take the result of a branch that it begins", 627],
  ["an effect inside another does not take a key that a dead process has used", 9227],
  ["branches that ask in the same words keep their answers if one awaits plain I/O", 20013],
  ["a branch of an outer join does not take the key of the same index in an inner one", 30978],
  ["an effect after plain I/O does not run again when an answer has moved its place", 31975],
])(
  "%s",
  async (_, program) => {
    expect((await tryNodes(program, 1)).wrong).toEqual([]);
  },
  180_000,
);

test("a timer does not win a race while a task's records are read", async () => {
  expect((await tryTasks(await meshes.join(), 702563, 1)).wrong).toEqual([]);
});

test("generated tasks whose attempts end at their writes get every result where it belongs", async () => {
  const tally = await tryTasks(await meshes.join(), 1, TASKS);
  expect(tally.wrong).toEqual([]);
  expect(tally.kills).toBeGreaterThan(2 * TASKS);
  expect(tally.stopped).toBeLessThan((TASKS * 4) / 30);
}, 180_000);
