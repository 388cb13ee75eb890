import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect as connectNats, credsAuthenticator } from "@nats-io/transport-node";
import { MeshError, agent, role, topic } from "@plexus/core";
import { consoleRole } from "@plexus/gateway";
import { connect, type Mesh } from "@plexus/mesh";
import { startBroker, type Broker } from "@plexus/testing";
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent, upTo } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";

const Scans = topic("scans", { schema: z.string(), durable: true, key: (owner) => owner });
const Reader = agent("reader", { capabilities: { read: { on: Scans, output: z.string() } } });
const Staff = role("staff", { hosts: [Reader], publishes: [Scans] });
const ROLES = [Staff, consoleRole("viewer", [Staff])];
const OUTPUT_BYTES = 100_000;
const OUTPUTS = 20;

/** Stores large results, and a failure whose error names the key of another event. */
async function fill(mesh: Mesh): Promise<void> {
  await mesh.host(Reader, {
    read(owner) {
      if (owner === "late") throw new MeshError("CANCELED", "It is a copy from owner-7.");
      return "x".repeat(owner === "owner-0" ? 1_000_000 : OUTPUT_BYTES);
    },
  });
  for (const n of upTo(OUTPUTS)) await mesh.publish(Scans, `owner-${n}`);
  await mesh.publish(Scans, "late");
  await expect
    .poll(async () => (await mesh.tasks.search()).counts)
    .toEqual({ completed: OUTPUTS, canceled: 1 });
}

/** Searches, and counts the bytes that the broker sends meanwhile. */
async function search(broker: Broker, mesh: Mesh, query: Parameters<Mesh["tasks"]["search"]>[0]) {
  const sent = async () =>
    ((await (await fetch(`${broker.monitorUrl}/varz`)).json()) as { out_bytes: number }).out_bytes;
  const before = await sent();
  return { ...(await mesh.tasks.search(query)), bytes: (await sent()) - before };
}

test.each([
  [{ text: "owner-7" }, 2],
  [{ text: "a copy" }, 1],
  [{ state: "completed" }, OUTPUTS],
  [{}, OUTPUTS + 1],
] as const)("the search %j downloads no output", async (query, total) => {
  await using broker = await startBroker();
  const options = { servers: broker.url, log: silent, http: false } as const;
  await using host = await connect(options);
  await fill(host);
  await using reader = await connect(options);
  const found = await search(broker, reader, query);
  expect(found.total).toBe(total);
  expect(found.bytes).toBeLessThan(OUTPUT_BYTES);
});

test.each([
  { protection: "none" },
  { protection: "signed", isolated: false },
  { protection: "confidential" },
] as const)("a role's search downloads no output either, with %j", async (policy) => {
  await using secured = await startSecured(ROLES, { ...policy, log: silent });
  const staff = await secured.join("host", "staff");
  await fill(staff);
  const viewer = await secured.join("viewer", "viewer");
  const found = await search(secured.brokers[0]!, viewer, { text: "owner-7" });
  expect(found.counts).toEqual({ completed: 1, canceled: 1 });
  expect(found.bytes).toBeLessThan(2 * OUTPUT_BYTES);

  // A role that may have no consumer reads the whole results, and finds the same without a warning.
  const logged: unknown[] = [];
  const note = (...line: unknown[]) => void logged.push(line);
  const log = { ...silent, warn: note, error: note, child: () => log };
  const whole = await search(secured.brokers[0]!, await secured.join("b", "staff", { log }), {});
  expect(whole.bytes).toBeGreaterThan(OUTPUTS * OUTPUT_BYTES);
  expect(whole.tasks).toEqual((await viewer.tasks.search()).tasks);
  expect(logged).toEqual([]);
});

test("a confidential summary hides the key, and counts only for its own result", async () => {
  const policy = { protection: "confidential", isolated: false, log: silent } as const;
  await using secured = await startSecured(ROLES, policy);
  const staff = await secured.join("host", "staff");
  await fill(staff);
  const authenticator = credsAuthenticator(readFileSync(secured.authority.fileOf("admin")));
  await using nats = await connectNats({ servers: secured.url, authenticator });
  const { streams } = await jetstreamManager(nats);
  const resultOf = async (state: "completed" | "canceled") => {
    const [task] = (await staff.tasks.search({ state })).tasks;
    const last_by_subj = `plexus.done.${task!.id}`;
    return (await streams.getMessage("plexus-results", { last_by_subj }))!;
  };
  const [{ header: headers }, failure] = [await resultOf("completed"), await resultOf("canceled")];
  expect(headers.keys().filter((name) => !name.startsWith("Nats-"))).toEqual(["Sealed-Summary"]);
  expect(atob(headers.get("Sealed-Summary"))).not.toContain("owner-");

  for (const name of headers.keys()) if (name.startsWith("Nats-")) headers.delete(name);
  await streams.purge("plexus-results", { filter: failure.subject });
  await jetstream(nats).publish(failure.subject, failure.data, { headers });
  const viewer = await secured.join("viewer", "viewer");
  expect((await viewer.tasks.search()).counts).toEqual({ completed: OUTPUTS, canceled: 1 });
});
