import { expect, it } from "vitest";
import { metric, useMeshes } from "../support/mesh.ts";
import { PATIENT, hostChores, untilWritten } from "../support/quiet-schedules.ts";
import { start } from "./processes.ts";
import { FOURTH_RELEASE, hasRelease } from "./released-build.ts";

const meshes = useMeshes();

it.runIf(hasRelease)(
  "processes of 0.4.0 share the schedules of a quiet host",
  { timeout: 300_000 },
  async () => {
    const mesh = await meshes.join();
    const held = () => metric(mesh, "plexus_leases_held");
    await hostChores(mesh);
    await untilWritten(mesh, 1);
    await untilWritten(mesh, 1, 4_000);
    await using author = start(meshes, FOURTH_RELEASE, "schedules", "set");
    await author.waitForLine("active", 60_000);
    {
      await using host = start(meshes, FOURTH_RELEASE, "schedules", "host");
      await host.waitForLine("ready", 60_000);
      await untilWritten(mesh, 4);
      await mesh.drain(
        mesh.agents().find(({ instance }) => !instance.startsWith(mesh.client))!.instance,
      );
    }
    // A process that hosts nothing is not in the registry. It takes the leases that are not written, and their holder steps down.
    await using _ = start(meshes, FOURTH_RELEASE, "schedules", "serve");
    await expect.poll(held, PATIENT).toBeLessThanOrEqual(1);
  },
);
