import type { Entity } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { startProxy, type Proxy } from "@plexus/testing";
import { expect, onTestFinished } from "vitest";
import { silent, type TestMeshes } from "./mesh.ts";

/** A process whose way to the broker a test can disturb, and what it has warned of. */
export interface Exposed {
  readonly mesh: Mesh;
  readonly proxy: Proxy;
  readonly warnings: string[];
}

/** Joins the test's mesh through a proxy of its own. */
export async function joinExposed(meshes: TestMeshes, name: string): Promise<Exposed> {
  const proxy = await startProxy({ target: meshes.broker.url });
  onTestFinished(() => proxy[Symbol.asyncDispose]());
  const warnings: string[] = [];
  const log = { ...silent, warn: (_: object, text: string) => void warnings.push(text) };
  return { mesh: await meshes.join({ servers: proxy.url, name, log }), proxy, warnings };
}

/** Resolves when the process owns so many partitions of the contract, or more. */
export async function ownsAtLeast(
  mesh: Mesh,
  contract: Entity,
  count: number,
  interval = 50,
): Promise<void> {
  const owned = async (): Promise<number> => {
    const shards = await mesh.agents.shards(contract.name);
    return shards.filter(({ owner }) => owner?.startsWith(`${mesh.client}-`)).length;
  };
  await expect.poll(owned, { timeout: 30_000, interval }).toBeGreaterThanOrEqual(count);
}
