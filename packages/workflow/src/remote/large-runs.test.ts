import { randomBytes } from "node:crypto";
import { jetstreamManager } from "@nats-io/jetstream";
import { expect, test } from "vitest";
import { z } from "zod";
import { upTo, useMeshes } from "../../../../test/support/mesh.ts";
import { StateGraph } from "../graph/graph.ts";
import { Command, END, START } from "../model/command.ts";
import { modelAgent, type ChatModels } from "../patterns/model-agent.ts";
import { sequential } from "../patterns/sequential.ts";
import { hostGraph } from "./graph-host.ts";
import { remoteGraph } from "./remote-graph.ts";

const meshes = useMeshes({ maxPayload: 64 * 1024 });
const SIZE = 300_000;
const noise = (): string => randomBytes(SIZE / 2).toString("hex");

test("a hosted run takes a large input, effect, question and answer, and streams them in order", async () => {
  const [scan, fetched, signed] = [noise(), noise(), noise()];
  const text = z.string().default("");
  const graph = new StateGraph({ scan: text, page: text, signed: text }, { name: "contract" })
    .addNode("fetch", async (_state, context) => {
      for (const told of ["before", scan, "after"]) context.emit(told);
      return { page: await context.effect("download", () => fetched) };
    })
    .addNode("sign", (state, context) => ({
      signed: context.interrupt(state.scan + state.page, z.string()),
    }))
    .addEdge(START, "fetch")
    .addEdge("fetch", "sign")
    .addEdge("sign", END)
    .compile();
  await hostGraph(await meshes.join(), graph);
  const mesh = await meshes.join();
  const remote = remoteGraph(mesh, graph);
  const stream = remote.stream({ scan }, { thread: "a", mode: "custom" });
  const told = await Array.fromAsync(stream, ({ value }) => (value === scan ? "scan" : value));
  expect(told).toEqual(["before", "scan", "after"]);
  expect((await stream.result).interrupts[0]!.value === scan + fetched).toBe(true);
  const { output } = await remote.invoke(new Command({ resume: signed }), { thread: "a" });
  expect([output.scan === scan, output.page === fetched, output.signed === signed]).not.toContain(
    false,
  );

  await remote.invoke({ scan }, { thread: "b" });
  const [question] = (await mesh.questions.list()).questions;
  await mesh.questions.answer(question!.id, signed, { by: "ada" });
  await expect
    .poll(async () => (await remote.getState("b")).values["signed"] === signed, { interval: 500 })
    .toBe(true);
});

test("a conversation stores its attachment a few times, however many steps and turns follow", async () => {
  const data = noise();
  let seen = 0;
  const models: ChatModels = {
    generate(_role, { messages }) {
      const [first] = messages;
      if (first?.role === "user" && first.attachments?.[0]?.data === data) seen++;
      const toolCalls = seen % 4 === 0 ? [] : [{ id: `c${seen}`, name: "look", input: {} }];
      return Promise.resolve({ text: "ok", toolCalls });
    },
  };
  const look = {
    name: "look",
    description: "",
    schema: {},
    check: (value: unknown) => ({ value }),
    run: () => "seen",
  };
  const reader = modelAgent(models, "reader", { tools: [look] });
  const graph = sequential({ agents: { reader } }).compile();
  await hostGraph(await meshes.join(), graph);
  const remote = remoteGraph(await meshes.join(), graph);
  for (const turn of upTo(8)) {
    const attachments = turn === 0 ? [{ mediaType: "application/pdf", data }] : [];
    await remote.invoke(
      { messages: [{ role: "user", text: "Read on.", attachments }] },
      { thread: "t" },
    );
  }
  const { streams } = await jetstreamManager(await meshes.nats());
  const all = await Array.fromAsync(streams.list(`${meshes.name}.>`));
  const stored = all.reduce((sum, { state }) => sum + state.bytes, 0);
  expect(seen).toBe(32);
  expect(stored).toBeGreaterThan(SIZE);
  expect(stored).toBeLessThan(4 * SIZE);
});
