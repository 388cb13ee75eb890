import type { Mesh } from "@plexus/mesh";
import { remoteGraph } from "@plexus/workflow";
import { expect, test, vi } from "vitest";
import { DEATHS, Harvest, Mill, Sacks, Silo } from "../support/deadly-work.ts";
import { upTo, useMeshes } from "../support/mesh.ts";
import { sized } from "../support/size.ts";
import { startAgent } from "../support/workers.ts";

const meshes = useMeshes();

const STARTS = {
  task: (mesh, name) => mesh.submit(Mill, "grind", name),
  parent: (mesh, name) => mesh.submit(Mill, "order", name),
  event: (mesh, name) => mesh.publish(Sacks, { name }),
  command: (mesh, name) => mesh.get(Silo, name).fill.send(name),
  // The caller of a run may give up on its dying hosts, and the run goes on.
  run: async (mesh, name) =>
    void remoteGraph(mesh, "bake")
      .invoke({ name })
      .catch(() => undefined),
  follower: (mesh, data) => mesh.journal(Harvest).append("field", { type: "reaped", data }),
} satisfies Record<string, (mesh: Mesh, name: string) => Promise<unknown>>;
type Kind = keyof typeof STARTS;

test.each(sized<Kind[]>(["parent"], ["parent", "event", "command", "follower"]))(
  "a deadly piece is the only dead letter, and work of all other kinds completes (%s)",
  async (deadly) => {
    const mesh = await meshes.join();
    const lines: string[] = [];
    let deaths = 0;
    await using hosts = new AsyncDisposableStack();
    const supervise = async (): Promise<void> => {
      for (; !hosts.disposed; deaths++) {
        const host = hosts.use(startAgent(meshes, "deadly", [String(deaths)]));
        for await (const line of host.lines()) lines.push(line);
      }
    };
    void supervise();
    await expect.poll(() => lines, { timeout: 60_000 }).toContain("ready");
    const names: string[] = [];
    for (const [kind, start] of Object.entries(STARTS)) {
      const own = kind === deadly ? [] : upTo(3).map((n) => `${kind}-${n}`);
      await Promise.all(own.map((name) => start(mesh, name)));
      names.push(...own);
    }
    await STARTS[deadly](mesh, "ahead");
    await STARTS[deadly](mesh, "deadly");

    const letters = () => mesh.tasks.deadLetters.list();
    await vi.waitFor(
      async () => {
        expect(names.filter((name) => !lines.includes(`done ${name}`))).toEqual([]);
        expect(await letters()).not.toEqual([]);
      },
      { timeout: 280_000, interval: 500 },
    );
    expect(await letters()).toMatchObject([{ reason: "AGENT_LOST" }]);
    expect(deaths).toBeLessThanOrEqual(DEATHS);
    const begun = names.map((name) => lines.filter((line) => line === `begun ${name}`).length);
    expect(Math.max(...begun)).toBeLessThanOrEqual(4);
  },
  360_000,
);
