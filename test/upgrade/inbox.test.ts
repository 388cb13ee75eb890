import { hostGraph, remoteGraph } from "@plexus/workflow";
import { beforeAll, expect, test } from "vitest";
import { nextQuestion, race } from "../inbox/support.ts";
import { useMeshes } from "../support/mesh.ts";
import { startHost } from "./processes.ts";
import { review } from "./programs/review.ts";
import { hasRelease, releasedBuild } from "./released-build.ts";

const meshes = useMeshes();

beforeAll(() => void (hasRelease && releasedBuild()), 300_000);

test.skipIf(!hasRelease)(
  "questions of the last release are answered once, before and after its host is killed",
  async () => {
    await using old = await startHost(meshes, "released", "old");
    const people = await Promise.all(["ada", "bob"].map((name) => meshes.join({ name })));
    const mesh = await meshes.join();
    const runs = remoteGraph(mesh, review);
    for (const thread of ["before", "after"]) await runs.invoke({}, { thread });
    const answerOnce = async (thread: string) => {
      const { id } = await nextQuestion(mesh, { thread });
      const { winners, told } = await race(people, id, "yes");
      expect(told).toMatchObject([{ code: "CONFLICT" }]);
      expect(await mesh.questions.get(id)).toMatchObject({ answer: "yes", by: winners[0] });
    };
    await answerOnce("before");
    process.kill(old.pid, "SIGKILL");
    expect((await mesh.questions.list()).questions).toMatchObject([{ thread: "after" }]);
    await hostGraph(mesh, review);
    await answerOnce("after");
    expect((await mesh.questions.list()).questions).toEqual([]);
  },
);
