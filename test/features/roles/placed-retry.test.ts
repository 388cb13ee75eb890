import { agent, role } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";

const Desk = agent("desk", {
  capabilities: { work: { input: z.void(), output: z.number(), durable: true } },
  protection: "confidential",
});

test("a task's signature holds when its retry goes to another queue", async () => {
  await using site = await startSecured([role("desk", { hosts: [Desk], submits: [Desk] })], {
    log: silent,
  });
  const mesh = await site.join("desk", "desk");
  await mesh.host(Desk, {
    work(_, { attempt }) {
      if (attempt === 1) throw new Error("once more");
      return attempt;
    },
  });
  const task = await mesh.submit(Desk, "work", undefined, { placement: "roundRobin" });
  expect(await task.result()).toBe(2);
});
