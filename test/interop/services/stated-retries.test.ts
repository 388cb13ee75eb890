import { MeshError, agent, entity, topic, type RetryPolicy } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { END, START, StateGraph, graphTask, hostGraph } from "@plexus/workflow";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../support/mesh.ts";

const meshes = useMeshes();
const Visits = topic("visits", { schema: z.string(), durable: true });
const on = { topic: Visits, from: "all" } as const;
const job = { input: z.string(), output: z.void() };
const QUICK = { first: "10ms", max: "20ms" } as const;
const STATED: RetryPolicy[] = [{ attempts: 2 }, { wait: 0 }];
const down = () => Object.assign(new Error("The service is down."), { status: 503 });
const letters = (mesh: Mesh) => mesh.tasks.deadLetters.list();

/** A function that fails in an outage at its first `failures` calls. */
function service(failures: number) {
  const one = {
    calls: 0,
    call: () => (++one.calls <= failures ? Promise.reject(down()) : Promise.resolve()),
  };
  return one;
}

function warnings(pattern: RegExp) {
  const spy = vi.spyOn(process, "emitWarning").mockImplementation(() => undefined);
  onTestFinished(() => spy.mockRestore());
  return () => spy.mock.calls.map(([text]) => String(text)).filter((text) => pattern.test(text));
}

describe("the task that work awaits", () => {
  const Lab = agent("lab", { capabilities: { test: { ...job, durable: { retry: QUICK } } } });

  async function lab() {
    const [mesh, results] = [await meshes.join(), [] as string[]];
    await mesh.host(Lab, { test: service(7).call });
    await mesh.publish(Visits, "a");
    async function visit() {
      const task = await mesh.submit(Lab, "test", "blood", { key: "blood" });
      const result = task.result().then(() => "tested");
      results.push(await result.catch(() => "referred"));
    }
    return { mesh, results, visit };
  }

  test.each([
    ...STATED.map((retry) => [retry, "referred"] as const),
    [{}, "tested"],
    [{ attempts: 2, wait: "1h" }, "tested"],
  ] as const)("follows a listener with the policy %j: %s", async (retry, expected) => {
    const { mesh, results, visit } = await lab();
    const capabilities = { visit: { on, durable: { retry } } };
    await mesh.host(agent("clinic", { capabilities }), { visit });
    await expect.poll(() => results).toEqual([expected]);
  });

  test("fails for a subscription that states maxDeliveries", async () => {
    const { mesh, results, visit } = await lab();
    await mesh.subscribe(Visits, visit, { name: "clinic", from: "all", maxDeliveries: 3 });
    await expect.poll(() => results).toEqual(["referred"]);
  });

  test("fails for a scheduled node that states attempts", async () => {
    const { mesh, results, visit } = await lab();
    const graph = new StateGraph({ ward: z.string() }, { name: "round" })
      .addNode("visit", async () => (await visit(), {}), { retry: { attempts: 2 } })
      .addEdge(START, "visit")
      .addEdge("visit", END);
    await hostGraph(mesh, graph.compile());
    await mesh.schedules.set("round", { at: "2199-01-01T00:00:00Z", graph: "round", input: {} });
    await mesh.schedules.trigger("round");
    await expect.poll(() => results).toEqual(["referred"]);
  });
});

describe("the run of a task", () => {
  const Pharmacy = agent("pharmacy", { capabilities: { order: job } });
  const bed = z.object({ bed: z.string() });

  async function ward(mesh: Mesh, dose: () => Promise<unknown>) {
    const steps: string[] = [];
    const graph = new StateGraph(bed.shape, { name: "admission" })
      .addNode("assign", () => ({}), { compensate: () => void steps.push("freed") })
      .addNode("dose", async () => (await dose(), {}))
      .addEdge(START, "assign")
      .addEdge("assign", "dose")
      .addEdge("dose", END)
      .compile();
    await hostGraph(mesh, graph);
    return { steps, admit: graphTask(mesh, graph) };
  }

  test("with wait: 0 does not wait for a host", async () => {
    const mesh = await meshes.join();
    const { steps, admit } = await ward(mesh, () => mesh.get(Pharmacy).order("salt"));
    const capabilities = { admit: { input: bed, output: z.unknown(), durable: true } } as const;
    const Ward = agent("ward", { capabilities });
    await mesh.host(Ward, { admit });
    const task = await mesh.submit(Ward, "admit", { bed: "3" }, { retry: { wait: 0 } });
    await expect(task.result({ timeout: "30s" })).rejects.toMatchObject({ code: "NO_AGENT" });
    expect(steps).toEqual(["freed"]);
  });

  test.each(STATED)("of a listener with %j does not wait for a service", async (retry) => {
    const mesh = await meshes.join();
    const { steps, admit } = await ward(mesh, service(Infinity).call);
    const Beds = topic("beds", { schema: bed, durable: true });
    const capabilities = { admit: { on: Beds, output: z.unknown(), durable: { retry } } };
    await mesh.host(agent("ward", { capabilities }), { admit });
    await mesh.publish(Beds, { bed: "3" });
    await expect.poll(() => letters(mesh)).toHaveLength(1);
    expect(steps).toEqual(["freed"]);
  });
});

describe("the retry of stored commands", () => {
  const empty = { partitions: 1, state: z.null(), initial: null, events: {}, fold: {} };

  test.each<[RetryPolicy | undefined, RetryPolicy | undefined, number]>([
    [{ attempts: 1 }, undefined, 1],
    [undefined, { attempts: 1 }, 1],
    [{ attempts: 1 }, { ...QUICK, attempts: 3 }, 3],
    [{ ...QUICK, wait: 0 }, undefined, 5],
  ])("is %j for the entity and %j for the command: %i calls", async (retry, own, calls) => {
    const [mesh, insurer] = [await meshes.join(), service(Infinity)];
    const commands = { claim: { ...job, ...(own && { retry: own }) }, note: job };
    const Chart = entity("chart", { ...empty, ...(retry && { retry }), commands });
    await mesh.host(Chart, { claim: insurer.call, note() {} });
    const claim = await mesh.get(Chart, "kim").claim.send("x-ray");
    await (await mesh.get(Chart, "kim").note.send("seen")).result();
    await expect(claim.result()).rejects.toMatchObject({ code: "AGENT_FAILED" });
    expect(insurer.calls).toBe(calls);
  });

  test("must be a policy", () => {
    const commands = { claim: { ...job, retry: { attempts: 0 } } };
    expect(() => entity("chart", { ...empty, commands })).toThrow("retry.attempts");
  });
});

const limited = () => Promise.reject(new MeshError("RATE_LIMITED", "Later."));

describe("a repeat that can cost money", () => {
  test("a call that its callee has refused at a limit is made again", async () => {
    const [mesh, bank] = [await meshes.join(), service(2)];
    const Bank = agent("limited-bank", { capabilities: { debit: job } });
    await mesh.host(Bank, { debit: () => bank.call().catch(limited) });
    const bill = { on, durable: { retry: QUICK } };
    await mesh.host(agent("office", { capabilities: { bill } }), {
      bill: (id, context) => context.effect(["debit"], () => mesh.get(Bank).debit(id)),
    });
    await mesh.publish(Visits, "a");
    await expect.poll(() => bank.calls).toBe(3);
  });

  test.each([
    ["reader", true, 7, 1],
    ["recovered", true, 4, 0],
    ["unaware", false, 7, 0],
  ])("of the last attempt of %s warns only if it is read", async (name, reads, failures, count) => {
    const [mesh, found, van] = [
      await meshes.join(),
      warnings(/context\.attempt/),
      service(failures),
    ];
    await mesh.host(agent(name, { capabilities: { send: { on, durable: { retry: QUICK } } } }), {
      send: (_, context) => (reads && context.attempt > 5 ? undefined : van.call()),
    });
    await mesh.publish(Visits, "a");
    await expect.poll(() => van.calls).toBe(failures + 1);
    expect(found()).toHaveLength(count);
  });

  test("of a subscription's last delivery warns too", async () => {
    const [mesh, found, van] = [await meshes.join(), warnings(/deliveries/), service(4)];
    const retry = { ...QUICK, wait: "1h" } as const;
    await mesh.subscribe(Visits, (_, { deliveries }) => (deliveries > 2 ? undefined : van.call()), {
      name: "courier",
      maxDeliveries: 2,
      retry,
    });
    await mesh.publish(Visits, "a");
    await expect.poll(() => van.calls).toBe(5);
    expect(found()).toEqual([expect.stringContaining("courier reads context.deliveries")]);
  });
});
