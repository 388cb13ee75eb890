import { expect, test } from "vitest";
import { silent, useMeshes } from "../support/mesh.ts";
import { start, type Build } from "./processes.ts";
import { hostDesk } from "./programs/agents.ts";
import { FIFTH_RELEASE, FOURTH_RELEASE, SIXTH_RELEASE, hasRelease } from "./released-build.ts";

const meshes = useMeshes();

async function owner(build: Build) {
  const program = start(meshes, build, "owner", "old");
  await program.waitForLine("ready", 60_000);
  return program;
}

async function host() {
  const warnings: unknown[] = [];
  const warn = (_: unknown, text?: string) => void warnings.push(text);
  const log = { ...silent, warn, child: () => log };
  const mesh = await meshes.join({ log });
  await hostDesk(mesh, "new");
  return { mesh, warnings };
}

test.skipIf(!hasRelease)(
  "a host warns once of processes of 0.4.0, whichever starts first, and not of later ones",
  async () => {
    await using programs = new AsyncDisposableStack();
    programs.use(await owner(FIFTH_RELEASE));
    programs.use(await owner(SIXTH_RELEASE));
    const early = await host();
    expect(early.warnings).toEqual([]);

    programs.use(await owner(FOURTH_RELEASE));
    programs.use(await owner(FOURTH_RELEASE));
    for (const { mesh, warnings } of [early, await host()]) {
      await mesh.agents.waitFor("account", { instances: 4 });
      expect(warnings).toEqual([
        expect.stringMatching(
          /^A host of account .* older than 0.5.0.* upgrade them to 0.5.0 first/,
        ),
      ]);
    }
  },
  120_000,
);
