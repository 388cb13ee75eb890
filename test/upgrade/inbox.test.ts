import { hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { nextQuestion, race } from "../features/inbox/support.ts";
import { testKey, useGateways } from "../support/gateway.ts";
import { jsonOf } from "../support/http.ts";
import { start, startHost } from "./processes.ts";
import { review } from "./programs/review.ts";
import { SECOND_RELEASE, FIFTH_RELEASE, hasRelease } from "./released-build.ts";

const meshes = useGateways();
const patient = { timeout: 30_000 };

test.skipIf(!hasRelease)(
  "questions of 0.5.0 are answered once, before and after its host is killed",
  async () => {
    const people = await Promise.all(["ada", "bob"].map((name) => meshes.join({ name })));
    const mesh = await meshes.join();
    await using old = await startHost(meshes, FIFTH_RELEASE, "old");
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

test.skipIf(!hasRelease)(
  "questions that a host of the second release asks belong to the tenants of their tasks",
  async () => {
    const questions = { from: ["*"], may: ["answer" as const] };
    const north = testKey("north", { tenant: "north", questions });
    const plain = testKey("plain", { questions: { ...questions, tenants: [] } });
    const options = { questions: true, callers: { keys: [north.entry, plain.entry] } };
    const { mesh, url, post } = await meshes.gateway(options);
    const unaware = await meshes.gateway(options);
    await using old = start(meshes, SECOND_RELEASE, "tenants");
    await old.waitForLine("ready", 60_000);
    await mesh.agents.waitFor("refunds");
    await post("/agents/refunds/pay", {}, { ...north.headers, prefer: "respond-async" });
    await expect.poll(async () => (await mesh.questions.list()).questions, patient).toHaveLength(7);
    const listed = async (at: string, key: typeof north): Promise<Record<string, string>[]> =>
      (await jsonOf(fetch(at, key))).questions;
    const own = await listed(`${url}/questions`, north);
    expect(own.map(({ tenant }) => tenant)).toEqual(["north", "north", "north"]);
    expect(await listed(`${url}/questions`, plain)).toHaveLength(2);
    for (const { id, task } of own) {
      const answer = (key: typeof north) =>
        post(`/questions/${id}/answer`, { answer: true }, key.headers);
      expect([(await answer(plain)).status, (await answer(north)).status]).toEqual([404, 200]);
      await mesh.tasks.get(task!).result();
    }
    // A gateway that has never seen the tasks wait.
    const closed = `${unaware.url}/questions?state=closed`;
    expect(await listed(closed, north)).toHaveLength(3);
    expect(await listed(closed, plain)).toEqual([]);
    process.kill(old.pid, "SIGKILL");
  },
  120_000,
);
