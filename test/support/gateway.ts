import { createApiKey, startGateway, type Gateway, type GatewayOptions } from "@plexus/gateway";
import type { ConnectOptions, Mesh } from "@plexus/mesh";
import { afterEach } from "vitest";
import { useMeshes, type TestMeshes } from "./mesh.ts";

type KeyEntry = NonNullable<NonNullable<GatewayOptions["callers"]>["keys"]>[number];

export interface TestGateway extends Gateway {
  readonly mesh: Mesh;
  /** Posts JSON to a path. */
  post(
    this: void,
    path: string,
    body: unknown,
    headers?: Record<string, string>,
  ): Promise<Response>;
}

export interface TestGateways extends TestMeshes {
  /** A gateway on a free port, with a connection of its own to the test's mesh. It ends with the test. */
  gateway(options?: GatewayOptions, connection?: ConnectOptions): Promise<TestGateway>;
}

/** {@link useMeshes} with gateways. */
export function useGateways(): TestGateways {
  const meshes = useMeshes();
  const started: Gateway[] = [];
  afterEach(() => Promise.all(started.splice(0).map((one) => one.close())));
  const gateway: TestGateways["gateway"] = async (options = {}, connection = {}) => {
    const mesh = await meshes.join({ name: "gateway", ...connection });
    const one = await startGateway(mesh, {
      port: 0,
      ...options,
      limits: { drain: "200ms", ...options.limits },
    });
    started.push(one);
    return {
      ...one,
      mesh,
      post: (path, body, headers) =>
        fetch(one.address + path, {
          method: "POST",
          headers: { "content-type": "application/json", ...headers },
          body: JSON.stringify(body),
        }),
    };
  };
  return Object.assign(meshes, { gateway });
}

/** A key that may do everything, but for `rights`: `entry` goes into `callers.keys`, `headers` into requests. */
export function testKey(name: string, rights: Partial<KeyEntry> = {}) {
  const { key, hash } = createApiKey();
  const entry: KeyEntry = { name, hash, agents: ["*"], topics: ["*"], states: ["*"], ...rights };
  return { key, entry, headers: { authorization: `Bearer ${key}` } };
}
