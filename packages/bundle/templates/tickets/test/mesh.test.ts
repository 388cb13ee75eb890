import assert from "node:assert/strict";
import { test } from "node:test";
import { sleep } from "plexus";
import { Customer, Tickets } from "../contracts.ts";
import { startMesh } from "./start-mesh.ts";

test(
  "a customer's tickets are filed in order, and each gets a reply",
  { timeout: 120_000 },
  async (t) => {
    const mesh = await startMesh(t);
    await mesh.publish(Tickets, { customer: "ada", text: "I want to book a flight." });
    await mesh.publish(Tickets, { customer: "ada", text: "Please refund it." });

    const sent = () => mesh.tasks.list({ agent: "replies", state: "completed" });
    while ((await sent()).length < 2) await sleep(100, t.signal);
    const { state } = await mesh.get(Customer, "ada").at(new Date());
    assert.deepEqual(state, { tickets: 2, latest: "refund" });
  },
);
