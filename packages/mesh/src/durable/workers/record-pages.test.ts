import { agent } from "@plexus/core";
import { startBroker } from "@plexus/testing";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { silent, upTo } from "../../../../../test/support/mesh.ts";
import { connect } from "../../mesh.ts";
import { sessions } from "../../session-of.ts";
import { readRecordPages } from "./record-pages.ts";

const Clerk = agent("clerk", { capabilities: { file: { input: z.number(), output: z.null(), durable: true } } });

test("a task's records are read whole, without a search behind the last one, and few without a batch", async () => {
  await using broker = await startBroker();
  await using mesh = await connect({ servers: broker.url, http: false, log: silent });
  await mesh.host(Clerk, {
    async file(count, context) {
      for (const n of upTo(count)) await context.effect(["page", n], () => n);
      return null;
    },
  });
  const services = sessions.get(mesh)!.tasks.services("clerk");
  const { js, store, runtime } = services;
  for (const [count, singly, batches] of [
    [0, 0, 0],
    [3, 3, 0],
    [300, 5, 2],
  ] as const) {
    const task = await mesh.submit(Clerk, "file", count);
    await task.result();
    using next = vi.spyOn(js, "next");
    using batch = vi.spyOn(js, "batch");
    expect(await readRecordPages(services, task.id, undefined)).toHaveLength(count);
    const own = [store.effects, runtime.subjects.effect(task.id, "*")];
    const reads = [next, batch].map(
      ({ mock }) => mock.calls.filter(([a, b]) => a === own[0] && b === own[1]).length,
    );
    expect(reads).toEqual([singly, batches]);
  }
});
