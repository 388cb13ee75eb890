import { Command, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { useMeshes } from "../support/mesh.ts";
import { start } from "./processes.ts";
import { refund } from "./programs/refund.ts";
import { FOURTH_RELEASE, hasRelease } from "./released-build.ts";

const meshes = useMeshes();

test.skipIf(!hasRelease)(
  "the fourth release refuses to apply timeouts, and continues runs to which they were applied",
  async () => {
    const mesh = await meshes.join();
    const remote = remoteGraph(mesh, "refund");
    {
      await using old = start(meshes, FOURTH_RELEASE, "refund-host");
      await old.waitForLine("ready", 60_000);
      await remote.invoke({ timeout: 3_600_000 }, { thread: "answered" });
      await remote.invoke({ timeout: 3_000 }, { thread: "expired" });
      await expect(remote.applyTimeouts("answered")).rejects.toMatchObject({
        code: "NO_CAPABILITY",
        message: "workflow-refund has no command applyTimeouts.",
      });
    }
    const hosted = await hostGraph(mesh, refund(true));
    expect(await remote.applyTimeouts("answered")).toBe(1);
    expect(await remote.applyTimeouts("expired")).toBe(1);
    await hosted.drain();

    await using old = start(meshes, FOURTH_RELEASE, "refund-host", "timed");
    await old.waitForLine("ready", 60_000);
    const { output } = await remote.invoke(new Command({ resume: true }), { thread: "answered" });
    expect(output).toMatchObject({ got: true });
    await expect
      .poll(() => remote.getState("expired"), { timeout: 30_000 })
      .toMatchObject({ status: "completed", values: { got: "nothing" } });
  },
  120_000,
);
