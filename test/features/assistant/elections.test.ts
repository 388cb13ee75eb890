import { jetstreamManager } from "@nats-io/jetstream";
import { connect as connectNats } from "@nats-io/transport-node";
import { assistant, conversation, serve } from "@plexus/assistant";
import { memory, openModels } from "@plexus/llm";
import { connect } from "@plexus/mesh";
import { startCluster, startModelServer } from "@plexus/testing";
import { expect, test } from "vitest";
import { leaderOf } from "../../support/leader.ts";
import { silent } from "../../support/mesh.ts";

const BUDGETS = "KV_plexus-budgets";

test("a person's turn waits while the brokers elect a leader for the budgets", async () => {
  await using cluster = await startCluster();
  await using provider = await startModelServer();
  const model = { model: "stub", baseUrl: provider.url, price: { input: 1, output: 1 } };
  await using first = await connect({ servers: cluster.url, log: silent });
  await first.bucket("budgets", { storage: "file" }).get("none");
  const leader = await leaderOf(cluster, BUDGETS);
  await first.close();
  const other = cluster.urls[(leader + 1) % 3]!;
  await using nats = await connectNats({ servers: other });
  const { streams } = await jetstreamManager(nats);

  await using mesh = await connect({ servers: other, log: silent });
  await using llm = await openModels({ fleet: mesh, model });
  let freezes = false;
  const clerk = assistant("clerk", {
    instructions: "Help.",
    memory: memory("facts"),
    // The function runs inside the turn, just before the turn reads its budget.
    async budget() {
      if (freezes) await cluster.brokers[leader]!.pause();
      freezes = false;
      return { per: "conversation", usd: 1 };
    },
  });
  await serve(mesh, clerk, { llm });
  await Array.fromAsync(conversation(mesh, clerk, "c0").send("This turn creates the streams."));
  // Only the budgets may lose their leader. A wait for another stream would outlast their election.
  for (const name of (await streams.names().next()).filter((one) => one !== BUDGETS))
    while ((await leaderOf(cluster, name)) === leader)
      await nats.request(`$JS.API.STREAM.LEADER.STEPDOWN.${name}`, "", { timeout: 10_000 });
  freezes = true;
  try {
    const events = await Array.fromAsync(conversation(mesh, clerk, "c1").send("Hello"));
    expect(events.at(-1)).toMatchObject({ type: "turn-end", status: "completed" });
    expect(provider.count).toBe(2);
  } finally {
    cluster.brokers[leader]!.resume();
  }
}, 180_000);
