import { agent } from "@plexus/core";
import { END, START, StateGraph, append, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { fired, gate, useMeshes } from "../support/mesh.ts";

const meshes = useMeshes();

test.each([{ finish: false }, { finish: true }])(
  "a run of a halted workflow stands still and goes on once it is resumed: %o",
  async ({ finish }) => {
    const [host, client] = await Promise.all([meshes.join(), meshes.join()]);
    const begun = gate();
    const end = gate();
    const executed: string[] = [];
    const graph = new StateGraph({ log: append(z.string()) }, { name: "flow" })
      .addNode("one", async (_, { signal }) => {
        executed.push("one");
        begun.open();
        await Promise.race([end.opened, fired(signal)]);
        return { log: ["one"] };
      })
      .addNode("two", () => {
        executed.push("two");
        return { log: ["two"] };
      })
      .addEdge(START, "one")
      .addEdge("one", "two")
      .addEdge("two", END)
      .compile();
    await hostGraph(host, graph);
    const remote = remoteGraph(client, graph);
    const told = remote.invoke({}, { thread: "t" });
    told.catch(() => undefined);
    await begun.opened;
    await client.halt("workflow-flow", { finish });
    if (finish) end.open();
    await expect(told).rejects.toMatchObject({ code: "HALTED" });
    await expect(remote.invoke({}, { thread: "u" })).rejects.toMatchObject({ code: "HALTED" });
    expect((await remote.getState("t")).values).toEqual({ log: finish ? ["one"] : [] });
    expect(executed).toEqual(["one"]);
    end.open();
    await client.resume("workflow-flow");
    const whole = { log: ["one", "two"] };
    await expect.poll(async () => (await remote.getState("t")).values).toEqual(whole);
    expect(executed).toEqual(finish ? ["one", "two"] : ["one", "one", "two"]);
  },
);

test("a node that calls a halted agent waits, and its run does not fail", async () => {
  const Scorer = agent("scorer", {
    capabilities: { score: { input: z.number(), output: z.number() } },
  });
  const [host, client] = await Promise.all([meshes.join(), meshes.join()]);
  await host.host(Scorer, { score: (n) => n * 2 });
  await client.agents.waitFor(Scorer);
  const asked = gate();
  const graph = new StateGraph({ sum: z.number() }, { name: "scoring" })
    .addNode("score", async ({ sum }) => {
      asked.open();
      return { sum: await host.get(Scorer).score(sum) };
    })
    .addEdge(START, "score")
    .addEdge("score", END)
    .compile();
  await hostGraph(host, graph);
  await host.halt(Scorer);
  const run = remoteGraph(client, graph).invoke({ sum: 2 }, { thread: "t" });
  run.catch(() => undefined);
  await asked.opened;
  await host.resume(Scorer);
  expect(await run).toMatchObject({ status: "completed", output: { sum: 4 } });
});
