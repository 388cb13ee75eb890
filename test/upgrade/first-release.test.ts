import { agent } from "@plexus/core";
import { Command, END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { beforeAll, describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { plexus } from "../support/cli.ts";
import { meshName, upTo, useMeshes } from "../support/mesh.ts";
import { outcome, start, startHost } from "./processes.ts";
import { hostDesk, hostWalker } from "./programs/agents.ts";
import { Account, Desk, Walkers } from "./programs/contracts.ts";
import { review } from "./programs/review.ts";
import { hasRelease } from "./released-build.ts";

const meshes = useMeshes();
const Front = agent("front", { capabilities: { ask: { input: z.string(), output: z.unknown() } } });

test.skipIf(!hasRelease)(
  "processes of the last release read records with places and shares, and keep their part of the calls",
  async () => {
    await using hosts = new AsyncDisposableStack();
    hosts.defer(() => void vi.unstubAllEnvs());
    vi.stubEnv("PLEXUS_ZONE", "a");
    vi.stubEnv("PLEXUS_AGENT_VERSION", "next");
    vi.stubEnv("PLEXUS_CANARY", "0%");
    await hostDesk(await meshes.join({ name: "new" }), "new");
    expect(JSON.parse(await outcome(start(meshes, "released", "ask"), "told"))).toEqual(["new"]);

    hosts.use(await startHost(meshes, "released", "old"));
    const mesh = await meshes.join();
    const answering = async (): Promise<string[]> => {
      const answers = await Promise.all(upTo(20).map(() => mesh.get(Desk).price("SPX")));
      return [...new Set(answers.map(({ by }) => by))];
    };
    expect(await answering()).toEqual(["old"]);
    await mesh.canaries.set(Desk, { version: "next", share: 1 });
    expect(await answering()).toEqual(["new"]);
  },
);

test.skipIf(!hasRelease)(
  "callers of the last release, which know of no halts, are refused by the host",
  async () => {
    await hostDesk(await meshes.join({ name: "new" }), "new");
    const mesh = await meshes.join();
    expect(mesh.agents(Desk).map(({ obeysHalts }) => obeysHalts)).toEqual([true]);
    await mesh.halt(Desk, { by: "ada", reason: "it buys too much" });
    const refused = await outcome(start(meshes, "released", "ask"), "told");
    expect(JSON.parse(refused)).toEqual([
      "AGENT_FAILED",
      expect.stringMatching(/^HALTED: desk\.price .* ada .*it buys too much$/),
      expect.objectContaining({ by: "ada" }),
    ]);
    await mesh.resume(Desk);
    expect(JSON.parse(await outcome(start(meshes, "released", "ask"), "told"))).toEqual(["new"]);
  },
);

/** The release's graph with one more channel, which asks in the node of this name. */
const later = (ask: string) =>
  new StateGraph(
    { ...Object.fromEntries(review.plan.channels), words: z.string().transform(Number) },
    { name: "review" },
  )
    .addNode(ask, (_, ctx) => void ctx.interrupt("Release it?", z.enum(["yes", "no"])))
    .addEdge(START, ask)
    .addEdge(ask, END)
    .compile();

test.skipIf(!hasRelease)(
  "the last release continues threads that were rolled back or canceled here, and keeps what was set aside",
  async () => {
    const mesh = await meshes.join();
    const runs = remoteGraph(mesh, "review");
    for (const [thread, ask] of [
      ["rolled-back", "ask"],
      ["canceled", "approve"],
    ] as const) {
      await using _ = await hostGraph(mesh, later(ask));
      await runs.invoke(ask === "ask" ? { words: "120" } : {}, { thread });
    }
    const rolledBack = await hostGraph(mesh, review);
    await runs.updateState("rolled-back", { log: ["seen"] });
    expect(await runs.cancel("canceled")).toBe(true);
    await rolledBack.drain();
    {
      await using old = await startHost(meshes, "released", "old");
      const yes = new Command({ resume: "yes" });
      const { output } = await runs.invoke(yes, { thread: "rolled-back" });
      expect(output).toMatchObject({ log: ["seen", "closed with yes"] });
      const again = await remoteGraph(mesh, review).invoke({}, { thread: "canceled" });
      expect(again.status).toBe("waiting");
      expect(await runs.checkRuns()).toEqual([]);
      await old.kill("SIGTERM");
    }
    await hostGraph(mesh, later("ask"));
    const { output } = await runs.invoke({}, { thread: "rolled-back" });
    expect(output).toMatchObject({ words: 120 });
  },
);

describe.skipIf(!hasRelease)("in a mesh with one old host,", () => {
  const name = meshName();
  const place = () => ({ broker: meshes.broker, name });
  const join = () => meshes.join({ mesh: name });

  beforeAll(async () => {
    const old = await startHost(place(), "released", "old", "walker");
    return () => old[Symbol.asyncDispose]();
  });

  test("instances of the last release take calls that name their agent, and have unknown figures", async () => {
    const mesh = await join();
    await mesh.host(Front, { ask: (symbol) => mesh.get(Desk).price(symbol) });
    expect(JSON.stringify(await mesh.get(Front).ask("SPX"))).toContain("old");
    expect((await mesh.agents.figures(Desk)).agents).toMatchObject([
      { work: null, cpu: null, running: 0, instances: [{ unknown: "older version" }] },
    ]);
    const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: name };
    const { stdout, stderr } = await plexus(["agents", "stats", "--sort", "mean"], { env });
    expect(stdout).toMatch(/^AGENT.*\nfront .*^desk( +unknown)+$/ms);
    expect(stderr).toContain("desk: unknown for 1 of 1 instances (older version).");
  });

  test("instances of the last release go on: new callers are refused here, and the operator is told", async () => {
    const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: name };
    const { code, stderr } = await plexus(["halt", "desk"], { env });
    const mesh = await join();
    await using halted = new AsyncDisposableStack();
    halted.defer(async () => void (await mesh.resume(Desk)));
    const [{ instance } = { instance: "" }] = mesh.agents(Desk);
    expect(code).toBe(0);
    expect(stderr).toContain(`plexus agents drain ${instance}`);
    await expect(mesh.get(Desk).price("SPX")).rejects.toMatchObject({ code: "HALTED" });
    expect(JSON.parse(await outcome(start(place(), "released", "ask"), "told"))).toEqual(["old"]);
  });

  test("a chain of messages goes through processes of the last release and of today", async () => {
    await hostWalker(await meshes.join({ mesh: name, name: "new" }), "new");
    const mesh = await join();
    const way = ["new", "old", "new", "old", "new", "old", "new"];
    expect(await mesh.get(Walkers.new).walk(6)).toEqual(way);
    expect(await (await mesh.submit(Walkers.new, "march", 6)).result()).toEqual(way);
  });

  test("an owner of the last release executes commands that today's callers name", async () => {
    const ada = (await join()).get(Account, "ada");
    const sent = await ada.move.send(5, { id: "one" });
    expect(await sent.result()).toBe(5);
    expect(await ada.move(6, { id: "two" })).toBe(11);
    expect(await ada.move(6, { id: "two" })).toBe(11);
  });

  test("no content is pruned while a release hosts workspaces, since it claims none", async () => {
    const mesh = await join();
    const shop = mesh.workspace("shop");
    for (const text of ["old", "new"]) await shop.write("a.txt", text);
    expect((await mesh.prune({ contents: "0s" })).places).toMatchObject([
      { deleted: 0, problem: expect.stringContaining("Upgrade it first") as string },
    ]);
  });
});
