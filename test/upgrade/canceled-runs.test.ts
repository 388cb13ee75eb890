import { agent } from "@plexus/core";
import { hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { fired, gate, useMeshes } from "../support/mesh.ts";
import { outcome, start } from "./processes.ts";
import { trip } from "./programs/trip.ts";
import { NINTH_RELEASE, hasRelease } from "./released-build.ts";

const meshes = useMeshes();
const Hotel = agent("hotel", {
  capabilities: { reserve: { input: z.null(), output: z.null(), durable: true } },
});

test.skipIf(!hasRelease)(
  "0.9.0 reads and continues threads that have recorded children and stopped nodes",
  async () => {
    const mesh = await meshes.join();
    const [began, undone] = [gate(), [] as unknown[]];
    const graph = trip(async ({ thread, signal }) => {
      await mesh.submit(Hotel, "reserve", null, { cancelWithParent: true });
      if (thread === "stopped") await (began.open(), fired(signal));
      return `booking of ${thread}`;
    }, undone);
    const hosted = await hostGraph(mesh, graph);
    const remote = remoteGraph(mesh, graph);
    await remote.invoke({}, { thread: "waiting" });
    const stopped = remote.invoke({}, { thread: "stopped" }).catch(() => undefined);
    await began.opened;
    await Promise.all([remote.cancel("stopped"), stopped]);
    expect(undone).toEqual(["booking of stopped"]);
    await hosted.drain();

    const old = start(meshes, NINTH_RELEASE, "trip-host", "stopped", "waiting");
    expect(await outcome(old, "states")).toBe("canceled,canceled,booking of waiting");
  },
  120_000,
);
