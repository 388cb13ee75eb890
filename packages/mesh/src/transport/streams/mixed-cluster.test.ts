import { agent } from "@plexus/core";
import { startBroker, type Broker } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { freePort } from "../../../../../test/support/free-port.ts";
import { meshName, silent, upTo } from "../../../../../test/support/mesh.ts";
import { connect, type Mesh } from "../../mesh.ts";

const Desk = agent("desk", {
  capabilities: {
    call: { input: z.number(), output: z.number() },
    run: { input: z.number(), output: z.number(), durable: true },
  },
});

/** Three servers with JetStream, and behind them one without. */
async function startMixed(stack: AsyncDisposableStack): Promise<Broker[]> {
  const listens = await Promise.all(upTo(4).map(async () => `127.0.0.1:${await freePort()}`));
  const routes = listens.slice(0, 3).map((listen) => `nats-route://${listen}`);
  const brokers = await Promise.all(
    listens.map((listen, i) =>
      startBroker({
        serverName: `n${i}`,
        jetstream: i < 3,
        config: { cluster: { name: "mixed", listen, routes } },
      }),
    ),
  );
  for (const broker of brokers) stack.use(broker);
  return brokers;
}

test("a server without JetStream serves a mesh that the others of its cluster keep", async () => {
  await using stack = new AsyncDisposableStack();
  const brokers = await startMixed(stack);
  const mesh = meshName();
  const join = (broker: Broker): Promise<Mesh> =>
    connect({ servers: broker.url, mesh, http: false, log: silent, timeout: "20s" });
  const [bare, full] = [stack.use(await join(brokers[3]!)), stack.use(await join(brokers[0]!))];
  await bare.host(Desk, { call: (n) => n + 1, run: (n) => 2 * n });
  await full.agents.waitFor(Desk);
  expect(await full.get(Desk).call(1)).toBe(2);
  const tasks = await Promise.all(
    upTo(10).map((n) => (n % 2 ? bare : full).submit(Desk, "run", n)),
  );
  expect(await Promise.all(tasks.map((task) => task.result()))).toEqual(upTo(10).map((n) => 2 * n));
  await (await bare.lease("boss")).release();
}, 120_000);
