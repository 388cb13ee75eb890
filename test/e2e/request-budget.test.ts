import { agent, isMeshError } from "@plexus/core";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { upTo, useMeshes } from "../support/mesh.ts";
import { deployment, useModels } from "../support/models.ts";

const meshes = useMeshes();
const models = useModels();

const text = { input: z.string(), output: z.string() };
const Lead = agent("lead", { capabilities: { plan: text } });
const Hand = agent("hand", { capabilities: { write: text } });

test("the money of a request is spent once, whichever agents spend it, and its error shows the way", async () => {
  const server = await models.server();
  const [lead, hand, mesh] = await Promise.all([meshes.join(), meshes.join(), meshes.join()]);
  const options = {
    groups: { default: { deployments: [deployment(server)] } },
    maxTokens: 100,
  };
  const [leads, hands] = await Promise.all([
    models.open({ ...options, fleet: lead }),
    models.open({ ...options, fleet: hand }),
  ]);
  let spent = 0;
  const failures: unknown[] = [];
  await hand.host(Hand, {
    write: async (prompt) => {
      const answer = await hands.generate("hand", prompt, { confirm: true });
      spent += answer.costUsd;
      return answer.text;
    },
  });
  await lead.host(Lead, {
    plan: async (prompt) => {
      const answer = await leads.generate("lead", prompt, { confirm: true });
      spent += answer.costUsd;
      const asked = await Promise.allSettled(upTo(60).map(() => lead.get(Hand).write(prompt)));
      for (const one of asked) if (one.status === "rejected") failures.push(one.reason);
      return answer.text;
    },
  });
  await Promise.all([lead.agents.waitFor(Hand), mesh.agents.waitFor(Lead)]);

  await mesh.get(Lead).plan("Hello", { budget: { usd: 0.001 } });
  expect(spent).toBeGreaterThan(0);
  expect(spent).toBeLessThanOrEqual(0.001);
  expect(failures.length).toBeGreaterThan(0);
  expect(failures.every((error) => isMeshError(error, "BUDGET_EXCEEDED"))).toBe(true);
  expect(failures[0]).toMatchObject({
    message: expect.stringContaining("The way: lead.plan → hand.write."),
    details: { chain: ["lead.plan", "hand.write"] },
  });

  failures.length = 0;
  await mesh.get(Lead).plan("Hello");
  expect(failures).toEqual([]);
});

test("the nodes of a workflow belong to the request that began it", async () => {
  const mesh = await meshes.join();
  await mesh.host(Hand, { write: (prompt) => prompt });
  const graph = new StateGraph({ text: z.string() }, { name: "report" })
    .addNode("write", async () => ({ text: await mesh.get(Hand).write("a report") }))
    .addEdge(START, "write")
    .addEdge("write", END)
    .compile();
  await hostGraph(mesh, graph);
  await mesh.host(Lead, {
    plan: async (thread) => {
      const { status, output } = await remoteGraph(mesh, graph).invoke({}, { thread });
      return `${status}: ${output.text}`;
    },
  });
  expect(await mesh.get(Lead).plan("one", { budget: { hops: 2 } })).toBe("completed: a report");
  await expect(mesh.get(Lead).plan("two", { budget: { hops: 1 } })).rejects.toMatchObject({
    message: expect.stringContaining("The way: lead.plan → workflow-report.invoke → hand.write."),
  });
});

test("models that could not keep the budget of a request are not asked", async () => {
  const server = await models.server();
  const mesh = await meshes.join();
  const alone = await models.open({
    groups: { default: { deployments: [deployment(server)] } },
  });
  await mesh.host(Hand, { write: async (prompt) => (await alone.generate("hand", prompt)).text });
  for (const budget of [{ usd: 1 }, { tokens: 1_000 }]) {
    await expect(mesh.get(Hand).write("Hello", { budget })).rejects.toThrow("fleet: mesh");
  }
  expect(server.calls).toHaveLength(0);
  await mesh.get(Hand).write("Hello", { budget: { calls: 1 } });
  expect(server.calls).toHaveLength(1);
});
