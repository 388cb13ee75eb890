import { MeshError, agent, ignoring } from "@plexus/core";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../../../test/support/mesh.ts";
import { END, START, StateGraph, graphTask, hostGraph, remoteGraph, taskThread } from "../index.ts";
import type { RunLetters } from "./graph-port.ts";

const meshes = useMeshes();
const patient = { timeout: 30_000 };

test("a caller gets a quick error, and a run without one waits, and then is a dead letter until it is continued", async () => {
  const open = new MeshError("BREAKER_OPEN", "no");
  const errors = [open, open, open, new Error("jammed")];
  const graph = new StateGraph({ page: z.number() }, { name: "press" })
    .addNode("print", async () => {
      if (errors.length > 0) throw errors.shift();
      return {};
    })
    .addEdge(START, "print")
    .addEdge("print", END)
    .compile();
  const mesh = await meshes.join();
  await hostGraph(mesh, graph);
  const [press, { deadLetters }] = [remoteGraph(mesh, graph), mesh.tasks];
  await expect(press.invoke({ page: 1 })).rejects.toMatchObject({ code: "BREAKER_OPEN" });
  expect(await deadLetters.list()).toEqual([]);
  await mesh.schedules.set("daily", { every: "365d", graph: "press", input: { page: 2 } });
  const thread = await mesh.schedules.trigger("daily");
  const letter = { message: expect.stringContaining("jammed") };
  await expect.poll(() => deadLetters.list(), patient).toMatchObject([letter]);
  await press.invoke(null, { thread });
  expect(await deadLetters.list()).toEqual([]);
});

test("a run's dead letter is stored before its failure, and is deleted with its thread", async () => {
  const graph = new StateGraph({ page: z.number() }, { name: "bindery" })
    .addNode("bind", () => Promise.reject(new MeshError("INPUT_REQUIRED", "Which cover?")))
    .addEdge(START, "bind")
    .addEdge("bind", END)
    .compile();
  const mesh = await meshes.join();
  const [bindery, { deadLetters }] = [remoteGraph(mesh, graph), mesh.tasks];
  const opened = vi.spyOn(mesh.tasks, "failedWork");
  await hostGraph(mesh, graph);
  const letters = opened.mock.results[0]!.value as RunLetters;
  const store = letters.store.bind(letters);
  const failedFirst: boolean[] = [];
  letters.store = async (failure) => {
    const state = await bindery.getState(failure.ref.thread).catch(ignoring("NO_RUN"));
    failedFirst.push(state?.status === "failed");
    return store(failure);
  };
  const threads: string[] = [];
  for (const name of ["first", "second"]) {
    await mesh.schedules.set(name, { every: "365d", graph: "bindery", input: { page: 1 } });
    const thread = await mesh.schedules.trigger(name);
    await expect.poll(() => bindery.getState(thread), patient).toMatchObject({ status: "failed" });
    threads.push(thread);
  }
  expect(failedFirst).toEqual([false, false]);
  await expect.poll(() => bindery.delete(threads[0]!), patient).toBe(true);
  expect(await deadLetters.list()).toMatchObject([{ about: `thread ${threads[1]!}` }]);
});

test("a task keeps no request open while its run is postponed, and still learns that the run was canceled", async () => {
  const graph = new StateGraph({ page: z.number() }, { name: "binder" })
    .addNode("bind", () => {
      throw new MeshError("BREAKER_OPEN", "no", { details: { retryAfterMs: 600_000 } });
    })
    .addEdge(START, "bind")
    .addEdge("bind", END)
    .compile();
  const page = z.object({ page: z.number() });
  const Shop = agent("shop", {
    capabilities: { bind: { input: page, output: page, durable: true } },
  });
  const [mesh, nats] = [await meshes.join(), await meshes.nats()];
  const waits = nats.subscribe(`${meshes.name}.rpc.workflow-binder.wait.>`);
  await hostGraph(mesh, graph);
  await mesh.host(Shop, { bind: graphTask(mesh, graph) });
  const task = await mesh.submit(Shop, "bind", { page: 1 });
  await expect.poll(() => waits.getReceived(), patient).toBeGreaterThan(0);
  await remoteGraph(mesh, graph).cancel(taskThread(task.id));
  await expect.poll(() => task.status(), patient).toMatchObject({ state: "canceled" });
  expect(waits.getReceived()).toBeLessThan(15); // an open request is sent more than 20 times
}, 90_000);

const printer = (job: z.ZodObject) =>
  new StateGraph({ job }, { name: "printer" })
    .addNode("print", async () => ({}))
    .addEdge(START, "print")
    .addEdge("print", END)
    .compile();

test("a schedule starts no run without a field that its graph knows", async () => {
  const Job = z.object({ pages: z.number() });
  const mesh = await meshes.join();
  await hostGraph(mesh, printer(Job));
  const spec = { every: "365d", input: { job: { pages: 2, proof: true } } } as const;
  await mesh.schedules.set("stray", { ...spec, graph: printer(Job) });
  await mesh.schedules.set("meant", {
    ...spec,
    graph: printer(Job.extend({ proof: z.boolean() })),
  });
  expect(await mesh.schedules.trigger("stray")).toContain("stray");
  await expect(mesh.schedules.trigger("meant")).rejects.toThrow("the field job.proof");
});
