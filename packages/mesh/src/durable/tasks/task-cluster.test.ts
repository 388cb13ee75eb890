import { setTimeout } from "node:timers/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect as connectNats } from "@nats-io/transport-node";
import { agent } from "@plexus/core";
import { startCluster, type Cluster } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { inTurn, meshName, silent, upTo } from "../../../../../test/support/mesh.ts";
import { connect } from "../../index.ts";

const Clerk = agent("clerk", {
  capabilities: { file: { input: z.number(), output: z.number(), durable: true } },
});

const ELECTIONS = { timeout: 60_000, interval: 250 };

/** A member of a new mesh at each broker, each of which files. */
async function join(stack: AsyncDisposableStack, { urls }: Cluster) {
  const mesh = meshName();
  const members = await Promise.all(
    urls.map(async (servers) =>
      stack.use(await connect({ servers, mesh, http: false, log: silent })),
    ),
  );
  await inTurn(members, (member) => member.host(Clerk, { file: (n) => n }));
  await (await members[0]!.submit(Clerk, "file", 0)).result();
  // Questions go to a broker that stays in the cluster.
  const nats = await connectNats({ servers: urls[0]!, ignoreClusterUpdates: true });
  stack.defer(() => nats.close());
  const { streams } = await jetstreamManager(nats, { timeout: 2_000, checkAPI: false });
  const stream = (name: string) => streams.info(`${mesh}-${name}`);
  const leader = async (name: string) => (await stream(name)).cluster?.leader;
  const lead = async (name: string, preferred: string): Promise<void> => {
    const asked = async () => {
      const now = await leader(name);
      const subject = `$JS.API.STREAM.LEADER.STEPDOWN.${mesh}-${name}`;
      if (now !== preferred)
        await nats.request(subject, JSON.stringify({ placement: { preferred } }));
      return now;
    };
    await expect.poll(asked, ELECTIONS).toBe(preferred);
  };
  return { members, stream, leader, lead };
}

test("a task is accepted when most brokers have it, not when its leader refuses a second attempt for the first", async () => {
  await using cluster = await startCluster({ isolatable: true });
  await using stack = new AsyncDisposableStack();
  const { members, stream, leader, lead } = await join(stack, cluster);
  const parted = 2;
  await inTurn(["tasks", "results"], (name) => lead(name, "plexus-3")); // so that it can answer for both
  // For some ten seconds it believes that it leads, takes what its clients submit, and cannot have it confirmed.
  await cluster.isolate(parted);
  const refused = setTimeout(7_000); // the first attempt is given up after five
  const submitted = Promise.all(
    upTo(5).map((n) =>
      members[parted]!.submit(Clerk, "file", n, { key: String(n), timeout: "90s" }),
    ),
  );
  submitted.catch(() => undefined);
  await expect.poll(() => leader("tasks"), ELECTIONS).toMatch(/^plexus-[12]$/);
  await refused;
  await cluster.heal();
  const results = (await submitted).map((task) => task.result({ timeout: "60s" }));
  expect(await Promise.all(results)).toEqual(upTo(5));
  const stranger = members[0]!.tasks.get("01ARZ3NDEKTSV4RRFFQ69G5FAV");
  await expect(stranger.result()).rejects.toMatchObject({ code: "NO_TASK" });
  await expect(stranger.status()).rejects.toMatchObject({ code: "NO_TASK" });
  const queued = async () => (await stream("tasks")).state.messages;
  await expect.poll(queued, ELECTIONS).toBe(0);
}, 180_000);
