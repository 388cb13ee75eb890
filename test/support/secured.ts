import { startSecured as start, type Secured, type SecuredOptions } from "@plexus/cli/demo";
import type { Role } from "@plexus/core";
import { connect, type ConnectOptions, type Mesh } from "@plexus/mesh";

export interface SecuredMesh extends Secured {
  /** Issues credentials and connects with them. The connection is closed before the brokers stop. */
  join(name: string, role: string, options?: ConnectOptions): Promise<Mesh>;
}

/** A broker, or a cluster, that admits only these roles and `admin`. */
export async function startSecured(
  roles: readonly Role[],
  options: SecuredOptions = {},
): Promise<SecuredMesh> {
  const secured = await start(roles, options);
  const joined: Mesh[] = [];
  const { log } = options;
  return {
    ...secured,
    async join(name, role, more) {
      const creds = await secured.issue(name, role);
      const mesh = await connect({
        servers: secured.url,
        creds,
        name,
        http: false,
        ...(log && { log }),
        ...more,
      });
      joined.push(mesh);
      return mesh;
    },
    async [Symbol.asyncDispose]() {
      await Promise.allSettled(joined.map((mesh) => mesh.close()));
      await secured[Symbol.asyncDispose]();
    },
  };
}
