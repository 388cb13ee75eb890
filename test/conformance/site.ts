import { readFileSync } from "node:fs";
import {
  connect as connectNats,
  credsAuthenticator,
  type NatsConnection,
} from "@nats-io/transport-node";
import { role, type RoleSpec } from "@plexus/core";
import { connect, type ConnectOptions, type Mesh } from "@plexus/mesh";
import { spawnNode, startBroker, type Cluster, type NodeProcess } from "@plexus/testing";
import { Archive, Errands, Neighbor, Thrower } from "./host.ts";
import { KINDS } from "./kinds.ts";

/** The brokers of one row. */
export interface Site extends AsyncDisposable {
  /** The connection that starts work and plays the operator. */
  readonly mesh: Mesh;
  readonly cluster: Cluster | undefined;
  /** Connects with the rights of one kind. The connection's log goes to `lines`. */
  join(name: string, kind: string, lines: string[]): Promise<Mesh>;
  /** Connects a plain NATS client with all rights. */
  nats(): Promise<NatsConnection>;
  /** Starts a process that hosts the kinds, each with the URL of its provider. */
  spawn(name: string, providers: readonly (readonly [string, string])[]): Promise<NodeProcess>;
}

/** A feature flag of nats-server. With one, the short form also runs on a secured cluster. */
const FLAG = process.env["PLEXUS_TEST_BROKER_FLAG"];
const PROGRAM = new URL("../chaos/agents/work-host.ts", import.meta.url);

/** Starts one broker, or a cluster of three in which a host has only the rights of its kinds. */
export async function startSite(kinds: readonly string[], isSecured: boolean): Promise<Site> {
  await using opened = new AsyncDisposableStack();
  const secured = isSecured || FLAG ? opened.use(await startCluster(kinds)) : undefined;
  const servers = (secured ?? opened.use(await startBroker())).url;
  const join: Site["join"] = async (name, kind, lines) => {
    const creds = await secured?.issue(name, kind);
    return connect({ servers, name, http: false, log: logTo(lines), ...(creds && { creds }) });
  };
  const mesh = secured?.admin ?? opened.use(await join("operator", "", []));
  let clients = 0;
  const kept = opened.move();
  return {
    mesh,
    cluster: secured?.cluster,
    join,
    async nats() {
      const creds = await secured?.issue(`plain-${++clients}`, "admin");
      const login = creds && { authenticator: credsAuthenticator(readFileSync(creds)) };
      const client = await connectNats({ servers: servers.split(","), ...login });
      return kept.adopt(client, () => client.close());
    },
    async spawn(name, providers) {
      const env = { PLEXUS_SERVERS: servers, PLEXUS_CREDS: await secured?.issue(name, "all") };
      const args = [name, ...providers.map((pair) => pair.join("="))];
      return kept.use(spawnNode(PROGRAM, { args, env }));
    },
    [Symbol.asyncDispose]: () => kept.disposeAsync(),
  };
}

async function startCluster(kinds: readonly string[]) {
  const { startSecured } = await import("../support/secured.ts");
  const roles = [roleOf("all", kinds), ...kinds.map((kind) => roleOf(kind, [kind]))];
  const config = FLAG ? { feature_flags: { [FLAG]: true } } : {};
  return startSecured(roles, { cluster: true, config, log: logTo([]) });
}

function roleOf(name: string, kinds: readonly string[]) {
  const rights: Record<string, unknown[]> = {
    calls: [Errands, Neighbor, Thrower],
    publishes: [Archive],
  };
  for (const [right, list] of kinds.flatMap((kind) => Object.entries(KINDS[kind]!.rights)))
    (rights[right] ??= []).push(...(list as unknown[]));
  return role(name, { ...(rights as RoleSpec), models: true, operates: ["questions"] });
}

/** A logger that keeps what a default log shows. */
function logTo(lines: string[]): NonNullable<ConnectOptions["log"]> {
  const note = (about: unknown, text = ""): void => {
    const { err, code = err?.code } = about as { err?: Error & { code?: string }; code?: string };
    lines.push([text || about, code, err?.message].join(" "));
  };
  const log = { trace() {}, debug() {}, info: note, warn: note, error: note, child: () => log };
  return log;
}
