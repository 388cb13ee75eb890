import { role } from "@plexus/core";
import { a2aAgent, gatewayRole, startGateway, type GatewayOptions } from "@plexus/gateway";
import { expect, test } from "vitest";
import { officialServer } from "../../support/a2a-servers.ts";
import { Desk, ask, deskClient, hostDesk, receiver } from "../../support/a2a.ts";
import { startSecured } from "../../support/secured.ts";

test("a gateway signs cards, takes tasks, notifies and imports with only the rights of its role", async () => {
  const hook = await receiver();
  const { url } = await officialServer("1.0", "JSONRPC");
  const options: GatewayOptions = {
    port: 0,
    outgoing: { trust: [hook.url] },
    import: { a2a: { travel: { url } } },
  };
  const Travel = a2aAgent("travel");
  await using secured = await startSecured([
    role("desk", { hosts: [Desk], calls: [Travel] }),
    gatewayRole("gateway", { calls: [Desk], submits: [Desk] }, options),
  ]);
  const mesh = await secured.join("desk", "desk");
  (await hostDesk(mesh)).finish();
  await using gateway = await startGateway(await secured.join("edge", "gateway"), options);
  const client = await deskClient(gateway.url, "JSONRPC");
  expect((await client.getAgentCard()).signatures).toHaveLength(1);
  await client.sendMessage(ask("file", "a", { taskPushNotificationConfig: { url: hook.url } }));
  await expect.poll(() => JSON.stringify(hook.got)).toContain("filed a");
  expect((await mesh.get(Travel).send("Oslo")).text).toBe("Booked Oslo");
});
