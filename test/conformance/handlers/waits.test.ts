import { MeshError, journal, role } from "@plexus/core";
import { waitingWork, type Mesh } from "@plexus/mesh";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { silent, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";
import { PATIENTLY, failingKinds, type KindName } from "./kinds.ts";

const meshes = useMeshes();

const SOURCES: Record<KindName, { kind: string; name: string }> = {
  task: { kind: "task", name: "porter.run" },
  listener: { kind: "event", name: "sorter.run" },
  subscription: { kind: "event", name: "mailer" },
  command: { kind: "command", name: "teller" },
  follower: { kind: "follower", name: "diary.reader" },
};

/** The code of this error says nothing about its reason. */
const brokerAway = () => new MeshError("TIMEOUT", "Ada's secret", { details: { broker: true } });
const providerDown = () =>
  new MeshError("BREAKER_OPEN", "Closed.", { details: { retryAfterMs: 600_000 } });

/** Waits until the report has exactly these rows for a source. */
function reported(operator: Mesh, source: string, rows: object[]): Promise<void> {
  return vi.waitFor(async () => {
    const all = await waitingWork(operator);
    expect(all.filter(({ name }) => name === source)).toMatchObject(rows);
  }, PATIENTLY);
}

test.for([
  ["broker", brokerAway],
  ["host", () => new MeshError("NO_AGENT", "Nobody hosts billing.")],
] as const)(
  "work that waits for %s shows in the report until it is done",
  async ([reason, error]) => {
    const operator = await meshes.join();
    const failures = await failingKinds(async (kind, name) => {
      const mesh = await meshes.join();
      let isMended = false;
      await kind.host(mesh, async () => {
        if (!isMended) throw error();
      });
      await kind.send(mesh, 1);
      await reported(operator, SOURCES[name].name, [{ ...SOURCES[name], reason, count: 1 }]);
      isMended = true;
      await reported(operator, SOURCES[name].name, []);
    });
    expect(failures).toEqual({});
  },
);

test("work whose handler has failed shows in the report until its next attempt", async () => {
  const operator = await meshes.join();
  const jammed = new MeshError("AGENT_FAILED", "Jammed.", { retryable: true });
  const failures = await failingKinds(async (kind, name) => {
    const mesh = await meshes.join();
    await kind.host(mesh, () => Promise.reject(jammed), { pause: "10m" });
    await kind.send(mesh, 1);
    const row = { reason: "retry", count: 1, error: { code: "AGENT_FAILED" } };
    await reported(operator, SOURCES[name].name, [row]);
  });
  expect(failures).toEqual({});
});

test("a follower whose role only follows tells why it waits, without its error's words", async () => {
  const Ledger = journal("ledger", { events: { paid: z.number() } });
  const roles = [
    role("clerk", { writes: [Ledger] }),
    role("auditor", { follows: [{ source: Ledger, name: "audit" }] }),
    role("operator", { reads: [Ledger], operates: ["inspect", "halt"] }),
    role("stranger", { operates: ["inspect"] }),
  ];
  await using secured = await startSecured(roles, { log: silent });
  const join = (name: string) => secured.join(name, name);
  const [clerk, auditor, operator] = [
    await join("clerk"),
    await join("auditor"),
    await join("operator"),
  ];
  await auditor.journal(Ledger).follow(() => Promise.reject(brokerAway()), { name: "audit" });
  await clerk.journal(Ledger).append("key", { type: "paid", data: 1 });
  await reported(operator, "ledger.audit", [{ reason: "broker", command: "plexus journal ls" }]);
  expect(JSON.stringify(await waitingWork(operator))).not.toContain("secret");
  expect(await waitingWork(await join("stranger"))).toEqual([]);

  await operator.halt("*");
  await reported(operator, "ledger.audit", [{ reason: "halted", command: "plexus resume --all" }]);
});

test("a run shows in the report once, until it is canceled", async () => {
  const graph = new StateGraph({ page: z.number() }, { name: "press" })
    .addNode("print", () => Promise.reject(providerDown()))
    .addNode("bind", () => Promise.reject(providerDown()))
    .addEdge(START, "print")
    .addEdge(START, "bind")
    .addEdge("print", END)
    .addEdge("bind", END)
    .compile();
  const [mesh, operator] = [await meshes.join(), await meshes.join()];
  await hostGraph(mesh, graph);
  await mesh.schedules.set("daily", { every: "365d", graph: "press", input: { page: 1 } });
  const thread = await mesh.schedules.trigger("daily");
  const row = { kind: "run", reason: "provider", count: 1, command: "plexus workflow ls press" };
  await reported(operator, "workflow-press", [row]);

  await remoteGraph(operator, graph).cancel(thread);
  await expect.poll(() => waitingWork(operator), PATIENTLY).toEqual([]);
});

test("a run that its host has left waits for another", async () => {
  const begun = Promise.withResolvers<void>();
  const graph = new StateGraph({ page: z.number() }, { name: "mill" })
    .addNode("grind", (_, { signal }) => {
      begun.resolve();
      return new Promise((_resolve, reject) => signal.addEventListener("abort", reject));
    })
    .addEdge(START, "grind")
    .addEdge("grind", END)
    .compile();
  const mesh = await meshes.join();
  const host = await hostGraph(mesh, graph, { drainTimeout: "10ms" });
  await mesh.schedules.set("daily", { every: "365d", graph: "mill", input: { page: 1 } });
  await mesh.schedules.trigger("daily");
  await begun.promise;
  expect(await waitingWork(mesh)).toEqual([]);

  await host.drain();
  await reported(mesh, "workflow-mill", [{ kind: "run", reason: "no host", count: 1 }]);
});
