import { hostGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { nextQuestion, race } from "../features/inbox/support.ts";
import { testKey, useGateways } from "../support/gateway.ts";
import { jsonOf } from "../support/http.ts";
import { review } from "./programs/review.ts";
import { openStore } from "./support/fixtures.ts";
import { startHost } from "./support/processes.ts";

const meshes = useGateways();
const patient = { timeout: 30_000 };

test.for(["0.5.0", "0.10.0"] as const)("a question of %s is answered once", async (release) => {
  await openStore(meshes, release, "run-question", async (old) => {
    await old.host("host", "old");
    const mesh = await old.join();
    await old.workflow.remoteGraph(mesh, "review").invoke({}, { thread: "waits" });
    await nextQuestion(mesh);
  });
  const people = await Promise.all(["ada", "bob"].map((name) => meshes.join({ name })));
  const mesh = await meshes.join();
  const { questions } = await mesh.questions.list();
  expect(questions).toMatchObject([{ thread: "waits" }]);
  await hostGraph(mesh, review);
  const { id } = questions[0]!;
  const { winners, told } = await race(people, id, "yes");
  expect(told).toMatchObject([{ code: "CONFLICT" }]);
  expect(await mesh.questions.get(id)).toMatchObject({ answer: "yes", by: winners[0] });
  expect((await mesh.questions.list()).questions).toEqual([]);
});

test("questions that a host of 0.2.0 has asked belong to the tenants of their tasks", async () => {
  await openStore(meshes, "0.2.0", "tenants", async (old) => {
    await old.host("tenants", "submits");
    const mesh = await old.join();
    await expect.poll(async () => (await mesh.questions.list()).questions, patient).toHaveLength(6);
  });
  const questions = { from: ["*"], may: ["answer" as const] };
  const north = testKey("north", { tenant: "north", questions });
  const plain = testKey("plain", { questions: { ...questions, tenants: [] } });
  const options = { questions: true, callers: { keys: [north.entry, plain.entry] } };
  const { mesh, url, post } = await meshes.gateway(options);
  const unaware = await meshes.gateway(options);
  const listed = async (at: string, key: typeof north): Promise<Record<string, string>[]> =>
    (await jsonOf(fetch(at, key))).questions;
  const own = await listed(`${url}/questions`, north);
  expect(own.map(({ tenant }) => tenant)).toEqual(["north", "north"]);
  expect(await listed(`${url}/questions`, plain)).toHaveLength(2);
  await startHost(meshes, "tenants");
  for (const { id, task } of own) {
    const answer = (key: typeof north) =>
      post(`/questions/${id}/answer`, { answer: true }, key.headers);
    expect([(await answer(plain)).status, (await answer(north)).status]).toEqual([404, 200]);
    await mesh.tasks.get(task!).result();
  }
  // A gateway that has never seen the tasks wait.
  const closed = `${unaware.url}/questions?state=closed`;
  expect(await listed(closed, north)).toHaveLength(2);
  expect(await listed(closed, plain)).toEqual([]);
}, 120_000);
