import { assistant, conversation, serve } from "@plexus/assistant";
import { openModels } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { startModelServer } from "@plexus/testing";
import { expect, it } from "vitest";
import { partitionsHere } from "../../../packages/assistant/src/jobs/placement.ts";
import { useAssistants } from "../../support/assistants.ts";
import { PATIENT, obedient, orders, type Call } from "../../support/jobs.ts";

const rig = useAssistants();
const SLOTS = [1, 7];
const JOBS = 8;

it("each host runs the conversations of the jobs that have its slots, and a deletion finds them all", async () => {
  await using opened = new AsyncDisposableStack();
  const hosts: { mesh: Mesh; asked: Set<string> }[] = [];
  for (const slots of SLOTS) {
    const provider = opened.use(await startModelServer());
    const asked = new Set<string>();
    provider.always((request) => {
      if (request.tools.length > 0) return obedient(request);
      asked.add(request.messages.at(-1)!.text);
      return { kind: "stall" };
    });
    const mesh = await rig.meshes.join();
    const model = { model: "stub", baseUrl: provider.url };
    const llm = opened.use(await openModels({ fleet: mesh, model }));
    const tools = [{ assistant: "researcher", background: true }];
    const options = { llm, drainTimeout: 1 };
    opened.use(await serve(mesh, assistant("researcher", {}), options));
    opened.use(await serve(mesh, assistant("lead", { tools, jobs: { slots } }), options));
    hosts.push({ mesh, asked });
  }
  // The second host needs its share of the partitions before it can give one to a job.
  const owned = () =>
    hosts.map(({ mesh }) => new Map(partitionsHere(mesh)).get("researcher")!.length);
  await expect.poll(owned, PATIENT).toEqual([32, 32]);

  const { mesh } = hosts[0]!;
  const chat = conversation(mesh, "lead", "c");
  const calls = Array.from({ length: JOBS + 1 }, (_, n): Call => [
    "ask_researcher",
    { message: `${n}` },
  ]);
  await chat.send(orders(calls)).result;
  await expect.poll(() => hosts.map(({ asked }) => asked.size), PATIENT).toEqual(SLOTS);

  const begun = (await chat.jobs()).flatMap((job) => job.conversation ?? []);
  expect(begun).toHaveLength(JOBS);
  await chat.delete();
  for (const id of begun) {
    const { events } = await conversation(mesh, "researcher", id).history();
    expect(events).toEqual([]);
  }
}, 60_000);
