import { setImmediate as turn } from "node:timers/promises";
import { expect, test } from "vitest";
import { BatchQueue } from "./batch-queue.ts";

test.each([
  [{}, "+a -a +bc -bc +d -d idle"],
  [{ defer: true }, "+ab -ab +cd -cd idle"],
  [{ concurrency: 2 }, "+a +b -a +cd -b -cd idle"],
])("with %o, writes begin and end as %s", async (options, expected) => {
  const log: string[] = [];
  const write = async (waiting: string[]) => {
    const batch = waiting.splice(0, 2).join("");
    log.push(`+${batch}`);
    await turn();
    log.push(`-${batch}`);
  };
  const queue = new BatchQueue(write, { ...options, onIdle: () => log.push("idle") });
  for (let round = 0; round < 2; round++) {
    for (const item of "abcd") queue.add(item);
    await queue.settled();
    expect(log.splice(0).join(" ")).toBe(expected);
  }
});
