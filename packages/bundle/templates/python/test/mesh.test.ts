import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "plexus";
import { spawnNode, startBroker } from "plexus/testing";
import { Replies, Tickets } from "../roles.ts";
import description from "../service/desk.json" with { type: "json" };

const python = (args: string[], env = {}) =>
  execFileSync("sh", ["service/python.sh", ...args], {
    env: { ...process.env, ...env },
  }).toString();

test("the tests of the handler pass", () => {
  assert.match(python(["-m", "pytest", "-q", "-p", "no:cacheprovider", "service"]), /passed/);
});

test("desk.json is current, or else run: npx plexus run desk --describe service/desk.json", () => {
  assert.deepEqual(description, JSON.parse(python(["service/desk.py"], { SERVICE_DESCRIBE: "1" })));
});

test(
  "an order is refunded after a person has approved",
  { timeout: 300_000 },
  async ({ signal }) => {
    await using broker = await startBroker();
    await using mesh = await connect({ servers: broker.url, mesh: "test" });
    const plexus = new URL("dist/lib/plexus.js", import.meta.resolve("plexus/package.json"));
    await using dev = spawnNode(plexus, {
      args: ["dev", "--server", broker.url, "--mesh", "test", "--port", "0"],
      env: { PLEXUS_LLM_MODEL: "" },
    });
    const reply = Promise.withResolvers<unknown>();
    await mesh.subscribe(Replies, reply.resolve);

    await mesh.publish(Tickets, { customer: "ada", text: "Please refund order A7." });
    await dev.waitForLine("hosting desk", 240_000);
    while ((await mesh.questions.list()).questions.length === 0)
      await sleep(100, undefined, { signal });
    const { questions } = await mesh.questions.list();
    assert.equal(questions[0]?.value, "Refund order A7?");
    await mesh.questions.answer(questions[0].id, true);

    assert.match(JSON.stringify(await reply.promise), /Order A7 is refunded/);
  },
);
