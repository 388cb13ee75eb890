import { jetstreamManager } from "@nats-io/jetstream";
import { agent, topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { Patient, hostPatients } from "../../support/forgettable.ts";
import { upTo, useMeshes } from "../../support/mesh.ts";

const meshes = useMeshes();
const Visits = topic("visits", { schema: z.string(), durable: true });
const durable = { retry: { attempts: 2, first: 1, max: 1 } };
const Ward = agent("ward", {
  capabilities: {
    task: { input: z.string(), output: z.void(), durable },
    listener: { on: Visits, durable },
  },
});

test.for(["from its start", "since a deploy"])(
  "a command by name leaves no readable record if its entity is forgettable %s",
  async (since) => {
    const mesh = await meshes.join();
    if (since === "since a deploy")
      await (await hostPatients(mesh, { ...Patient, forgettable: false })).drain();
    await hostPatients(mesh);
    const answers: unknown[] = [];
    async function visit(key: string, { attempt }: { attempt: number }): Promise<void> {
      answers.push(await mesh.entities.invoke("patient", key, "note", "measles"));
      if (attempt === 1) throw new Error("planned");
    }
    await mesh.host(Ward, { task: visit, listener: visit });
    await (await mesh.submit(Ward, "task", "ada")).result();
    await (await mesh.submit(Ward, "listener", "bob")).result();
    expect(answers).toEqual(upTo(4).map(() => "noted measles"));
    for (const key of ["ada", "bob"])
      expect(await mesh.get(Patient, key).read(null)).toEqual(["measles"]);

    const { streams } = await jetstreamManager(await meshes.nats());
    const stream = `${meshes.name}-effects`;
    const read = async (at: number) =>
      (await streams.getMessage(stream, { seq: at + 1 }))?.string();
    const records = await Promise.all(upTo((await streams.info(stream)).state.last_seq).map(read));
    expect(records.join()).toContain("#follow-up log");
    expect(records.filter((one) => one?.includes("measles"))).toEqual([]);
  },
);
