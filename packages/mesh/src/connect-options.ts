import { randomInt } from "node:crypto";
import { MeshError, assertKnownKeys, type Identity as Certified } from "@plexus/core";
import { quote } from "@plexus/core";
import { type Duration, type Isolation } from "@plexus/core";
import { type AccessOptions, type FileOption } from "./transport/connection/options.ts";
import type { AuditOptions } from "./trust/audit/policy.ts";
import { fromEnvironment } from "./base/environment.ts";
import { nameFrom } from "./base/environment.ts";
import { createLogger } from "./base/log.ts";
import { type Logger } from "./base/log.ts";
import { type HttpOptions } from "./hosting/health-server.ts";
import type { TraceOptions } from "./observation/traces/policy.ts";
import type { TaskOptions } from "./durable/tasks/services.ts";

/** Options of `connect`. An omitted option falls back to the environment variable in its description, unless the variable is empty. */
export interface ConnectOptions extends AccessOptions {
  /** NATS URLs. Default: PLEXUS_SERVERS (comma separated), else the project's running `plexus dev`, else nats://127.0.0.1:4222. */
  readonly servers?: string | readonly string[];
  /** The mesh to join, which prefixes every subject. Default: PLEXUS_MESH, else the mesh of the running `plexus dev`, else `plexus`. */
  readonly mesh?: string;
  /** The name of this process in lists and logs, as one subject token. Default: PLEXUS_NAME, else the identity's name, else `agent`. */
  readonly name?: string;
  /** The zone of this process. Calls stay in the zone while its instances can handle the load. Default: PLEXUS_ZONE, else none. */
  readonly zone?: string;
  /** The machine of this process. Calls prefer instances on this machine to the rest of the zone. Default: PLEXUS_HOST, else none. */
  readonly host?: string;
  /** Signing keys from `plexus auth issue`, as a path or as contents. Default: PLEXUS_IDENTITY, else the keys in `creds`, if any. */
  readonly identity?: FileOption;
  /** How long to try to connect. Default 5 s. A cluster that is electing a leader gets 30 s by default, and always at least 5 s. */
  readonly timeout?: Duration;
  /**
   * The JetStream domain that stores the mesh, for processes behind a leaf node. Default: PLEXUS_DOMAIN. If that is unset, or this option
   * is empty, the process uses the domain of its own server.
   */
  readonly domain?: string;
  /** Where a host serves /metrics, /livez and /readyz. Default: PLEXUS_HTTP_PORT, else any free port. `false` starts no server. */
  readonly http?: HttpOptions | false;
  /**
   * Called if the broker stores nothing for this mesh, whose name may be misspelled. Receives the names of the meshes that exist. With this
   * callback, the mesh is created only on first use, and migrated only by hosting. Without it, connecting does both.
   */
  readonly absent?: (meshes: readonly string[]) => void;
  /** Whether this process writes to the audit trail, and which calls it records. Default: PLEXUS_AUDIT, else on with an identity. */
  readonly audit?: boolean | AuditOptions;
  /** Whether this process records traces. Default: PLEXUS_TRACES (a sampling rate, 0 to 1), else on with an OpenTelemetry SDK. */
  readonly traces?: boolean | TraceOptions;
  /** Size limits for the streams that the broker stores for the mesh. */
  readonly streams?: StreamOptions;
  /**
   * Gives each agent and entity its own streams and subjects, so that the broker's permissions can keep them apart. All processes must use
   * the same setting. Default: PLEXUS_ISOLATED (`1`, `0`, `except:a,b`), else the setting in the identity, else false.
   */
  readonly isolated?: Isolation;
  /** How long results and dead letters of tasks are kept. */
  readonly tasks?: TaskOptions;
  /**
   * The longest chain of messages in which each is sent by the handler of the previous one, however
   * long the handlers take. The next message is refused with `BUDGET_EXCEEDED`. A task's `delay`
   * begins a new chain. Default: PLEXUS_MAX_HOPS, else 1,000 for a fast chain of calls and
   * subscribers. Infinity means no limit. Loops of listeners, tasks and assistants also pause.
   */
  readonly maxHops?: number;
  readonly log?: Logger;
}

/** Settings for streams that this process creates. Existing streams are not changed. */
export interface StreamOptions {
  /**
   * The size limit in bytes of each stream that has no limit of its own. A full stream refuses writes with `LIMIT_EXCEEDED`. Default:
   * PLEXUS_STREAM_MAX_BYTES, else no limit. If the NATS account requires a limit, the default is a share of the account's free storage.
   */
  readonly maxBytes?: number;
}

/** The names that identify a process in a mesh, and the logger that carries them. */
export interface Identity {
  readonly mesh: string;
  readonly name: string;
  readonly client: string;
  readonly log: Logger;
}

export function identify(options: ConnectOptions, certified?: Certified): Identity {
  const certifiedMesh = certified?.directory.mesh;
  const principal = certified?.certificate.principal.name;
  const mesh = nameFrom("Mesh name", options.mesh, "PLEXUS_MESH") ?? certifiedMesh ?? "plexus";
  if (certifiedMesh !== undefined && certifiedMesh !== mesh) {
    const text = `The identity of ${principal} is for mesh ${certifiedMesh}, not ${mesh}. Name that mesh (PLEXUS_MESH, --mesh).`;
    throw new MeshError("INVALID_INPUT", text);
  }
  const name = nameFrom("Process name", options.name, "PLEXUS_NAME") ?? principal ?? "agent";
  const suffix = randomInt(36 ** 6)
    .toString(36)
    .padStart(6, "0");
  const log = options.log ?? createLogger({ mesh, name });
  return { mesh, name, client: `${principal ?? name.slice(0, 48)}-${suffix}`, log };
}

export function streamBytes({ maxBytes }: StreamOptions = {}): number | undefined {
  const text = maxBytes ?? fromEnvironment("PLEXUS_STREAM_MAX_BYTES");
  if (text === undefined) return undefined;
  const bytes = Number(text);
  if (Number.isSafeInteger(bytes) && bytes > 0) return bytes;
  throw new MeshError(
    "INVALID_INPUT",
    `streams.maxBytes, or PLEXUS_STREAM_MAX_BYTES, is a whole number of bytes above 0, not ${quote(text)}.`,
  );
}

// oxfmt-ignore
const OPTIONS = Object.keys({
  servers: 0, mesh: 0, name: 0, zone: 0, host: 0, identity: 0, timeout: 0, domain: 0, http: 0,
  absent: 0, audit: 0, traces: 0, streams: 0, isolated: 0, tasks: 0, maxHops: 0, log: 0, tls: 0,
  inboxPrefix: 0, user: 0, password: 0, token: 0, creds: 0, nkey: 0, authenticator: 0,
} satisfies Record<keyof ConnectOptions, 0>);

/** Throws `INVALID_CONTRACT` for an option that `connect` does not have. */
export function assertKnownOptions(options: ConnectOptions): void {
  assertKnownKeys("connect()", options, OPTIONS);
}
