import { mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { agent, sleep, state } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { restoreMesh } from "@plexus/mesh/backup";
import { spawnNode, startBroker } from "@plexus/testing";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { silent, useMeshes } from "../support/mesh.ts";
import { FOURTH_RELEASE, hasRelease, releasedBuild } from "./released-build.ts";

const meshes = useMeshes();
const Latest = state("latest", { schema: z.number() });
const Desk = agent("desk", {
  capabilities: { echo: { input: z.number(), output: z.number(), durable: true } },
});

test.skipIf(!hasRelease)(
  "a backup that 0.4.0 has made of a working mesh is restored",
  async () => {
    const folder = await mkdtemp(join(tmpdir(), "plexus-released-"));
    onTestFinished(() => rm(folder, { recursive: true }));
    const mesh = await meshes.join();
    const ids: string[] = [];
    const work = async (): Promise<void> => {
      const n = ids.length;
      ids.push((await mesh.submit(Desk, "echo", n)).id);
      await mesh.state(Latest).set("n", n);
    };
    await work();
    const main = join(releasedBuild(FOURTH_RELEASE), "packages", "cli", "dist", "main.js");
    const args = ["backup", folder, "--server", meshes.broker.url, "--mesh", meshes.name];
    await using backup = spawnNode(main, { args, execArgv: [] });
    while (!(await Promise.race([backup.exited, sleep(5)])))
      if ((await readdir(folder)).length > 0) await work();

    await using broker = await startBroker();
    await restoreMesh(folder, { servers: [broker.url], timeoutMs: 30_000 });
    await using next = await connect({
      servers: broker.url,
      mesh: meshes.name,
      http: false,
      log: silent,
    });
    await next.host(Desk, { echo: (n) => n });
    const known = ids.slice(0, (await next.state(Latest).get("n"))!.value + 1);
    expect(await Promise.all(known.map((id) => next.tasks.get(id).result()))).toEqual([
      ...known.keys(),
    ]);
  },
  120_000,
);
