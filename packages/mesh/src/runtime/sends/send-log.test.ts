import { jetstreamManager } from "@nats-io/jetstream";
import { RECORDS, agent, entity, topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { upTo, useMeshes } from "../../../../../test/support/mesh.ts";

const meshes = useMeshes();

test("no record of a listener has a forgettable or a large value", async () => {
  const mesh = await meshes.join();
  const Tickets = topic("tickets", { schema: z.null(), durable: true });
  const Notes = topic("notes", { schema: z.string(), durable: true });
  const Triage = agent("triage", { capabilities: { sort: { on: Tickets } } });
  const Person = entity("person", {
    forgettable: true,
    state: z.string(),
    initial: "",
    events: { named: z.string() },
    fold: { named: (_, name) => name },
    commands: { rename: { input: z.string(), output: z.string() } },
  });
  await mesh.host(Person, { rename: (name, context) => (context.emit("named", name), name) });
  await mesh.host(Triage, {
    async sort(_, { id }) {
      await mesh.get(Person, "secret-key").rename("secret name", { id });
      for (const n of upTo(3))
        await mesh.publish(Notes, "large".repeat(100_000), { id: `${id}:${n}` });
    },
  });
  await (await mesh.submit(Triage, "sort", null)).result();
  const { streams } = await jetstreamManager(await meshes.nats());
  const stream = `${meshes.name}-effects`;
  const read = async (at: number) => (await streams.getMessage(stream, { seq: at + 1 }))!.string();
  const records = await Promise.all(upTo((await streams.info(stream)).state.last_seq).map(read));
  expect(records.at(-1)).toContain(RECORDS.sendLog);
  expect(records.join()).not.toMatch(/secret|large/);
});
