import { MeshError, agent, sleep } from "@plexus/core";
import { END, START, StateGraph, graphTask, hostGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../../../../test/support/mesh.ts";
import type { Mesh } from "../../mesh.ts";
import type { TaskContext } from "../../runtime/handler-context.ts";

const meshes = useMeshes();
const durable = { retry: { attempts: 2, first: 1, max: 1 } };
const bake = { input: z.object({}), output: z.unknown(), durable };
const heat = { input: z.object({}), output: z.unknown() };
const Baker = agent("baker", { forgettable: true, capabilities: { bake } });
const Oven = agent("oven", {
  capabilities: { bake, heat, ask: { input: z.null(), output: z.void() } },
});

type Work = (mesh: Mesh, context: Pick<TaskContext, "effect">) => Promise<unknown>;

async function bakery(): Promise<Mesh> {
  const mesh = await meshes.join();
  await mesh.host(Oven, {
    bake: (_, { signal }) => sleep(1_000, signal),
    heat: (_, { signal }) => sleep(1_000, signal),
    ask: () => Promise.reject(new MeshError("INPUT_REQUIRED", "How hot?")),
  });
  return mesh;
}

async function endOf(mesh: Mesh, options = {}) {
  const task = await mesh.submit(Baker, "bake", {}, options);
  await task.result().catch(() => undefined);
  const letters = await mesh.tasks.deadLetters.list();
  return { state: (await task.status()).state, letters: letters.length };
}

const later = (mesh: Mesh) => mesh.submit(Oven, "bake", {}, { delay: "1h" });
const soon = () => ({ signal: AbortSignal.timeout(10) });
const callOff = () => Promise.reject(new MeshError("CANCELED", "No flour.", { cause: "empty" }));
const RETRIED = { state: "failed", letters: 1, executions: 2 };
const FAILED = { ...RETRIED, executions: 1 };
const CANCELED = { state: "canceled", letters: 0, executions: 1 };
const WORK: [string, Work, object][] = [
  ["gives up an unsafe call", (mesh) => mesh.get(Oven).heat({}, soon()), FAILED],
  ["gives up a wait", async (mesh) => (await later(mesh)).result(soon()), RETRIED],
  ["calls an agent that needs an answer", (mesh) => mesh.get(Oven).ask(null), RETRIED],
  [
    "awaits a canceled task",
    (mesh) => later(mesh).then((child) => child.cancel().then(() => child.result())),
    FAILED,
  ],
  ["creates CANCELED", callOff, CANCELED],
  ["creates CANCELED in an effect", (_, context) => context.effect(["mix"], callOff), CANCELED],
];

test.for(WORK)("the end of a task whose handler %s", async ([, work, expected]) => {
  const mesh = await bakery();
  let executions = 0;
  await mesh.host(Baker, { bake: (_, context) => (executions++, work(mesh, context)) });
  expect({ ...(await endOf(mesh)), executions }).toEqual(expected);
});

test.for(WORK)("the end of a task whose graph's node %s", async ([, work, expected]) => {
  const mesh = await bakery();
  let executions = 0;
  const graph = new StateGraph({ loaf: z.string().default("") }, { name: "recipe" })
    .addNode("mix", (_, context) => (executions++, work(mesh, context).then(() => ({}))), durable)
    .addEdge(START, "mix")
    .addEdge("mix", END)
    .compile();
  await hostGraph(mesh, graph);
  await mesh.host(Baker, { bake: graphTask(mesh, graph) });
  expect({ ...(await endOf(mesh)), executions }).toEqual(expected);
});

test("the timeout of a call is no missed deadline, which would stop the task's run", async () => {
  const mesh = await bakery();
  await mesh.host(Baker, { bake: () => mesh.get(Oven).heat({}, { timeout: 20 }) });
  const task = await mesh.submit(Baker, "bake", {}, { deadline: "1h" });
  await expect(task.result()).rejects.toMatchObject({
    code: expect.stringMatching(/TIMEOUT|DEADLINE/),
  });
  expect(await mesh.tasks.stopCheck(task.id)()).toBeUndefined();
});

test("a task about one person is a dead letter if it meets another who is forgotten", async () => {
  const mesh = await meshes.join();
  await mesh.host(Baker, { bake: () => Promise.reject(new MeshError("FORGOTTEN", "Gone.")) });
  expect(await endOf(mesh, { about: "ines" })).toEqual({ state: "failed", letters: 1 });
});
