import { TrustAuthority, type TrustSettings } from "@plexus/core";
import { connect, publishKeyrings, type ConnectOptions, type Mesh } from "@plexus/mesh";
import { meshName, silent } from "./mesh.ts";

/** A mesh with identities on a broker that lets all do everything, so that only signatures and keys protect it. */
export class TrustedMesh implements AsyncDisposable {
  readonly name = meshName();
  readonly authority: TrustAuthority;
  readonly #servers: string;
  readonly #joined: Mesh[] = [];

  /** Role `all` may do everything. */
  constructor(servers: string, settings: TrustSettings = {}) {
    const roles = { all: { "*": "serve" }, ...settings.roles } as const;
    this.#servers = servers;
    this.authority = TrustAuthority.create(this.name, { ...settings, roles });
  }

  join(name: string, role = "all", expiresAt?: number): Promise<Mesh> {
    return this.connect({ identity: this.authority.issue(name, role, expiresAt) });
  }

  /** Without an identity, unless the options have one. */
  async connect(options: ConnectOptions = {}): Promise<Mesh> {
    const mesh = await connect({
      servers: this.#servers,
      mesh: this.name,
      http: false,
      log: silent,
      ...options,
    });
    this.#joined.push(mesh);
    return mesh;
  }

  /** Puts the authority's changes in force, and waits until all processes have them. */
  async push(): Promise<void> {
    await using courier = await this.connect();
    await publishKeyrings(courier, this.authority.keyrings());
    await Promise.all(this.#joined.filter((one) => one.connected).map((one) => one.topics.list()));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#joined.map((mesh) => mesh.close()));
  }
}

/** How many messages a process has refused, by reason. */
export async function rejections(mesh: Mesh): Promise<Record<string, number>> {
  const { values } = await mesh.metrics.getSingleMetric("plexus_untrusted_messages_total")!.get();
  return Object.fromEntries(values.map(({ labels, value }) => [labels["reason"], value]));
}
