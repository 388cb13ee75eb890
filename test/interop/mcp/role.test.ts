import { role } from "@plexus/core";
import { gatewayRole, startGateway, type GatewayOptions } from "@plexus/gateway";
import { expect, test } from "vitest";
import { startSecured } from "../../support/secured.ts";
import { balance, clientOf } from "./clients.ts";
import { Desk, hostDesk } from "./desk.ts";

test("gateways share sessions, cancellations and changes with only the rights of their role", async () => {
  const options: GatewayOptions = {
    port: 0,
    mcp: {
      extend(server, caller) {
        server.registerTool("touch", {}, () =>
          caller.changed("tools").then(() => ({ content: [] })),
        );
      },
    },
  };
  await using secured = await startSecured([
    role("desk", { hosts: [Desk] }),
    gatewayRole("gateway", { calls: [Desk], submits: [Desk] }, options),
  ]);
  const { signals } = await hostDesk(await secured.join("desk", "desk"));
  await using one = await startGateway(await secured.join("one", "gateway"), options);
  await using two = await startGateway(await secured.join("two", "gateway"), options);
  const client = await clientOf("2025-11-25", `${await balance([one, two])}/mcp`);
  const stop = new AbortController();
  client.run("desk_work", undefined, { signal: stop.signal }).catch(() => undefined);
  await expect.poll(() => signals).toHaveLength(1);
  stop.abort();
  await expect.poll(() => signals[0]!.aborted).toBe(true);
  await client.run("touch");
  await expect.poll(() => client.heard).toContain("tools");
});
