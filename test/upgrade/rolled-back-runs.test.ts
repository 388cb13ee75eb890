import { Command, END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../support/mesh.ts";
import { startHost } from "./processes.ts";
import { review } from "./programs/review.ts";
import { NINTH_RELEASE, hasRelease } from "./released-build.ts";

const meshes = useMeshes();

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
      await using old = await startHost(meshes, NINTH_RELEASE, "old");
      const yes = new Command({ resume: "yes" });
      const { output } = await runs.invoke(yes, { thread: "rolled-back" });
      expect(output).toMatchObject({ log: ["seen", "closed with yes"] });
      const again = await remoteGraph(mesh, review).invoke({}, { thread: "canceled" });
      expect(again.status).toBe("waiting");
      await old.kill("SIGTERM");
    }
    await hostGraph(mesh, later("ask"));
    const { output } = await runs.invoke({}, { thread: "rolled-back" });
    expect(output).toMatchObject({ words: 120 });
  },
);
