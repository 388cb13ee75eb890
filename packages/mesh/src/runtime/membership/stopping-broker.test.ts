import { agent } from "@plexus/core";
import { startBroker, startProxy } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent } from "../../../../../test/support/mesh.ts";
import { connect } from "../../mesh.ts";

const Till = agent("till", { capabilities: { pay: { input: z.number(), output: z.number() } } });

/** A host and a caller on one broker. The host's connection is closed, and the caller does not know it yet. */
async function withoutHost() {
  const own = new AsyncDisposableStack();
  const broker = own.use(await startBroker());
  const join = async () => {
    const proxy = own.use(await startProxy({ target: broker.url }));
    const mesh = await connect({ servers: proxy.url, mesh: "m", http: false, log: silent });
    return { proxy, mesh: own.use(mesh) };
  };
  const [host, caller] = [await join(), await join()];
  const paid: number[] = [];
  await host.mesh.host(Till, { pay: (n) => paid.push(n) });
  await caller.mesh.agents.waitFor(Till);
  await host.proxy.cut();
  own.defer(() => host.proxy.heal());
  const connections = async () =>
    ((await (await fetch(`${broker.monitorUrl}/varz`)).json()) as { connections: number })
      .connections;
  await expect.poll(connections).toBe(1);
  return Object.assign(own, { host, caller, paid });
}

test("a call outlasts a stopping broker that closes the host's connection before the caller's", async () => {
  await using world = await withoutHost();
  const { host, caller, paid } = world;
  const closed = Promise.withResolvers<void>();
  const unwatch = caller.mesh.agents.watch(({ type }) => {
    if (type === "left") closed.resolve(caller.proxy.cut());
  });
  const answer = caller.mesh
    .get(Till)
    .pay(7, { timeout: "30s" })
    .catch((error: unknown) => error);
  await closed.promise;
  unwatch();
  await Promise.all([host.proxy.heal(), caller.proxy.heal()]);
  expect(await answer).toBe(1);
  expect(paid).toEqual([7]);
});

test("a call fails when the broker stays, and the only host is gone", async () => {
  await using world = await withoutHost();
  await expect(world.caller.mesh.get(Till).pay(7, { timeout: "10m" })).rejects.toMatchObject({
    code: "NO_AGENT",
  });
});
