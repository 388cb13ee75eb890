import { agent, topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../../../../test/support/mesh.ts";
import { joinExposed } from "../../../../../test/support/moving-work.ts";
import { scaled } from "../../../../../test/support/time.ts";
import type { Mesh } from "../../mesh.ts";
import { sessionOf } from "../../session-of.ts";

const meshes = useMeshes();
const SOON = { timeout: 30_000 };
const Pages = topic("pages", { schema: z.string(), durable: { partitions: 1 } });
const Press = agent("press", {
  capabilities: {
    print: {
      input: z.string(),
      output: z.void(),
      durable: { deliveries: 1, ackWait: scaled(2_000) },
    },
  },
});

async function work(mesh: Mesh, begun: string[]) {
  const print = (page: string): void => void begun.push(page);
  const hosted = await mesh.host(Press, { print });
  const subscription = await mesh.subscribe(Pages, print, {
    name: "press",
    maxDeliveries: 1,
    ackWait: scaled(2_000),
  });
  return () => Promise.all([hosted.drain(), subscription.unsubscribe()]);
}

test.each(["dies", "drains"])(
  "a task and an event that wait for a suspect keep their only delivery when the host %s",
  async (fate) => {
    const [{ mesh, proxy }, client] = [await joinExposed(meshes, "first"), await meshes.join()];
    const begun: string[] = [];
    const drain = await work(mesh, begun);
    const { js, store, runtime } = sessionOf(mesh).tasks.services(undefined);
    const { quarantine } = runtime;
    const suspect = quarantine.admit({
      deaths: 9,
      describe: () => "a suspect",
      countDeath: () => undefined,
    });
    await suspect.pending;
    await client.publish(Pages, "event");
    const task = await client.submit(Press, "print", "task");
    // The host holds the event. It holds the task too, unless it has stopped fetching in time.
    const notes = async () => (await js.subjects(store.effects, ">")).join();
    await expect.poll(notes, SOON).toContain("event-");
    await task.status();
    await (fate === "dies" ? proxy.cut() : drain());
    expect(begun).toEqual([]);
    const later: string[] = [];
    await work(await meshes.join(), later);
    await task.result();
    await expect.poll(() => later.toSorted(), SOON).toEqual(["event", "task"]);
    await proxy.heal();
  },
);
