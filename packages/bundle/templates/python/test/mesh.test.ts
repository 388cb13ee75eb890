import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "plexus";
import { pickPort, spawnNode, startBroker } from "plexus/testing";
import { Replies, Tickets } from "../contracts.ts";

test("an order is refunded after a person has approved", { timeout: 300_000 }, async () => {
  await using broker = await startBroker();
  await using mesh = await connect({ servers: broker.url, mesh: "test" });
  const plexus = new URL("dist/lib/plexus.js", import.meta.resolve("plexus/package.json"));
  await using dev = spawnNode(plexus, {
    args: ["dev", "--server", broker.url, "--mesh", "test", "--port", "0"],
    env: { SERVICE_PORT: String(await pickPort()), PLEXUS_LLM_MODEL: "" },
  });
  const reply = Promise.withResolvers<string>();
  await mesh.subscribe(Replies, ({ text }) => reply.resolve(text));

  await mesh.publish(Tickets, { customer: "ada", text: "Please refund order A7." });
  await dev.waitForLine("waits for a person", 240_000); // the first run may install packages
  const { questions } = await mesh.questions.list();
  assert.equal(questions[0]?.value, "Refund order A7?");
  await mesh.questions.answer(questions[0].id, true);

  assert.match(await reply.promise, /Order A7 is refunded/);
});
