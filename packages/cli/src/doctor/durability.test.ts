import type { BrokerReport, JetStreamReport } from "@plexus/mesh";
import { expect, test } from "vitest";
import { durabilityCheck } from "./durability.ts";

test.each([
  ["2.15.3", 1, "warn"],
  ["2.15.3", 3, "warn"],
  ["2.15.4", 1, "ok"],
  ["2.15.4", 3, "ok"],
])("nats-server %s on %i servers that flush each write gets %s", (version, servers, status) => {
  const jetstream = { servers, threeReplicas: servers === 3 } as JetStreamReport;
  const check = durabilityCheck({ version } as BrokerReport, jetstream, { sync_always: true });
  expect(check.status).toBe(status);
});
