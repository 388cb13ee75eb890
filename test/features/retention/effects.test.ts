import { readFile } from "node:fs/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect, credsAuthenticator } from "@nats-io/transport-node";
import { ADMIN, MeshError, agent, role } from "@plexus/core";
import { provision, type Mesh } from "@plexus/mesh";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";

const meshes = useMeshes();
const durable = { retry: { attempts: 2, first: "20d", max: "20d" } } as const;
const Shop = agent("shop", {
  capabilities: { order: { input: z.string(), output: z.number(), durable } },
});
const results = "1s";
const patience = { timeout: 25_000 };

/** The input says how the handler fails after its charge, while `failing` is true. */
async function hostShop(mesh: Mesh) {
  const shop = { charges: 0, failing: true };
  await mesh.host(Shop, {
    async order(how, context) {
      const charge = await context.effect("charge", () => ++shop.charges);
      if (how === "ok" || !shop.failing) return charge;
      throw new MeshError("AGENT_FAILED", how, { retryable: how === "later" });
    },
  });
  return shop;
}

async function stateOf(kind: string) {
  const { streams } = await jetstreamManager(await meshes.nats());
  return (await streams.info(`${meshes.name}-${kind}`)).state;
}

const resultsExpire = () =>
  expect.poll(async () => (await stateOf("results")).messages, patience).toBe(0);

test("a dead letter and a task that backs off keep their effects until they are gone", async () => {
  const mesh = await meshes.join({ tasks: { results } });
  const shop = await hostShop(mesh);
  const dead = await mesh.submit(Shop, "order", "never");
  await expect(dead.result()).rejects.toThrow("never");
  const waiting = await mesh.submit(Shop, "order", "later");
  await expect.poll(() => mesh.tasks.effects(waiting.id, "shop")).toHaveLength(1);
  const ended = await mesh.submit(Shop, "order", "ok");
  await ended.result();
  await resultsExpire();

  await mesh.prune({ results });
  const counts = [dead, waiting, ended].map(({ id }) => mesh.tasks.effects(id, "shop"));
  expect((await Promise.all(counts)).map(({ length }) => length)).toEqual([1, 1, 0]);
  shop.failing = false;
  expect(await (await mesh.tasks.deadLetters.retry(dead.id)).result()).toBe(1);
  expect(shop.charges).toBe(3);

  await waiting.cancel();
  await resultsExpire();
  await mesh.prune({ results });
  expect((await stateOf("effects")).messages).toBe(0);
});

test("a key whose result has expired makes a new task, which records and replays effects of its own", async () => {
  const mesh = await meshes.join({ tasks: { results } });
  const shop = await hostShop(mesh);
  await (await mesh.submit(Shop, "order", "ok", { key: "nightly" })).result();
  await resultsExpire();
  const again = await mesh.submit(Shop, "order", "never", { key: "nightly" });
  await expect(again.result()).rejects.toThrow("never");
  shop.failing = false;
  expect(await (await mesh.tasks.deadLetters.retry(again.id)).result()).toBe(2);
  expect(shop.charges).toBe(2);
});

test("a host with a role deletes the effects of ended tasks by itself", async () => {
  await using secured = await startSecured([role("host", { hosts: [Shop] })], { log: silent });
  await secured.admin.prune({ results });
  const host = await secured.join("host", "host");
  await hostShop(host);
  const dead = await host.submit(Shop, "order", "never");
  await expect(dead.result()).rejects.toThrow("never");
  const ended = await host.submit(Shop, "order", "ok");
  await ended.result();
  await expect.poll(() => host.tasks.effects(ended.id, "shop"), patience).toEqual([]);
  expect(await host.tasks.effects(dead.id, "shop")).toHaveLength(1);
}, 60_000);

test("a role works with the age that an earlier release has given to effects, and warns until an admin provisions", async () => {
  const roles = [role("host", { hosts: [Shop] })];
  await using secured = await startSecured(roles, { log: silent });
  const authenticator = credsAuthenticator(await readFile(await secured.issue("root", ADMIN.name)));
  await using nats = await connect({ servers: secured.url, authenticator });
  const { streams } = await jetstreamManager(nats);
  await streams.update("plexus-effects~shop", { max_age: 86_400e9 });

  const warnings: unknown[] = [];
  const log = { ...silent, warn: (_fields: unknown, text?: string) => void warnings.push(text) };
  const host = await secured.join("host", "host", { log });
  await hostShop(host);
  expect(await (await host.submit(Shop, "order", "ok")).result()).toBe(1);
  expect(warnings).toEqual([expect.stringContaining("deletes effects after 86400 s")]);
  await provision(await secured.join("setup", ADMIN.name), roles);
  expect((await streams.info("plexus-effects~shop")).config.max_age).toBe(0);
});
