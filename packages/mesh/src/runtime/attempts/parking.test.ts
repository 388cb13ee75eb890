import { agent, parked } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../../../../test/support/mesh.ts";

const meshes = useMeshes();
const follow = { input: z.null(), output: z.string(), durable: true } as const;
const Desk = agent("desk", { capabilities: { follow } });

test("a task that waits with a parked run goes on once the run has ended", async () => {
  const mesh = await meshes.join();
  let executions = 0;
  await mesh.host(Desk, {
    follow() {
      if (++executions === 1) throw parked("charge"); // as `graphTask` does
      return "ended";
    },
  });
  const task = await mesh.submit(Desk, "follow", null);
  await expect.poll(() => executions, { timeout: 15_000 }).toBe(2);
  expect(await task.result()).toBe("ended");
});
