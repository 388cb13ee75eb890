import { expect, test } from "vitest";
import { useMeshes } from "../support/mesh.ts";
import { start } from "./processes.ts";
import { EIGHTH_RELEASE, SECOND_RELEASE, hasRelease } from "./released-build.ts";

const meshes = useMeshes();

test.skipIf(!hasRelease).each([
  ["0.2.0", SECOND_RELEASE],
  ["0.8.0", EIGHTH_RELEASE],
] as const)(
  "connect refuses to start beside a host of %s, but not beside the record of a killed one",
  async (_, release) => {
    await using old = start(meshes, release, "owner", "old");
    await old.waitForLine("ready", 60_000);
    await expect(meshes.join()).rejects.toMatchObject({
      code: "CONFLICT",
      message: expect.stringContaining(`(process ${old.pid} on `),
    });

    await old.kill("SIGKILL");
    const mesh = await meshes.join();
    expect(mesh.agents.list("account")).toMatchObject([{ pid: old.pid }]);
  },
  120_000,
);
