import { remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { upTo, useMeshes } from "../support/mesh.ts";
import { outcome, start, type Build } from "./processes.ts";
import { NINTH_RELEASE, hasRelease } from "./released-build.ts";

const meshes = useMeshes();
const RUNS = 12;
const patient = { timeout: 60_000 };

test.skipIf(!hasRelease)(
  "running steps move between today's hosts and on to one of 0.9.0, and are paid once",
  async () => {
    const paid: string[] = [];
    const host = async (build: Build, name: string) => {
      const program = start(meshes, build, "slow-host", name);
      void (async () => {
        for await (const line of program.lines()) if (line.startsWith("paid")) paid.push(line);
      })();
      await program.waitForLine("ready", patient.timeout);
      return program;
    };
    const slow = remoteGraph(await meshes.join(), "slow");
    const begin = (round: string, ms: number) =>
      Promise.all(upTo(RUNS).map((n) => slow.invoke({ ms }, { thread: `${round}-${n}` })));

    await using first = await host("current", "first");
    const before = begin("before", 8_000);
    await expect.poll(() => paid.length, patient).toBe(RUNS);
    await using second = await host("current", "second");
    process.kill(first.pid, "SIGTERM");
    for (const { output } of await before) expect(output).toMatchObject({ by: "first" });

    const rolledBack = begin("rolled-back", 8_000);
    await expect.poll(() => paid.length, patient).toBe(2 * RUNS);
    await using _ = await host(NINTH_RELEASE, "old");
    process.kill(second.pid, "SIGTERM");
    for (const { output } of await rolledBack) expect(output).toMatchObject({ by: "second" });
    expect(paid).toHaveLength(2 * RUNS);

    const states = await outcome(start(meshes, NINTH_RELEASE, "slow-host", "list"), "states");
    expect(states.split(",")).toEqual(upTo(2 * RUNS).map(() => "completed"));
  },
  180_000,
);
