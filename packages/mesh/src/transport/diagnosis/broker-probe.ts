import type { StreamInfo } from "@nats-io/jetstream";
import { createSubjects, sleep } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { look, ownStreams, readAccount, type Account } from "../streams/account.ts";
import { isBeingPruned } from "../streams/audit-prune.ts";
import { capacityReport, type FullStream } from "./full-streams.ts";
import type { StoreUse } from "./store-use.ts";
import { askDomains } from "../streams/domain-watch.ts";
import {
  askUser,
  countServers,
  countSubscriptions,
  roundTrip,
  type BrokerUser,
  type Clock,
} from "./broker-questions.ts";
import { denialIn, unauthorized } from "../permissions/denial.ts";
import { Dialer } from "../connection/dialer.ts";
import type { Contact } from "../connection/first-contact.ts";
import { withholdForbidden } from "../connection/forbidden-subjects.ts";
import { mayBeTransient } from "../jetstream/error.ts";
import { Link, type LinkOptions } from "../connection/link.ts";
import { tryPermissions } from "./permission-probe.ts";
import type { Permission } from "../permissions/permissions.ts";
import { managerOf } from "../streams/streams.ts";
import { withUnmovedWork } from "../streams/unmoved-work.ts";

/** The result of examining a broker with one user's credentials. */
export interface BrokerReport {
  /** `host:port` of the server that answered. */
  readonly address: string;
  readonly serverId: string;
  readonly version: string;
  /** The name of the server's cluster. Undefined for a single server. */
  readonly cluster: string | undefined;
  readonly maxPayload: number;
  /** Median of several round trips. */
  readonly roundTripMs: number;
  readonly headers: boolean;
  /** The connection's TLS details. Undefined if it is not encrypted. */
  readonly tls: Contact["tls"];
  /** An error message for each configured server that does not accept this process. */
  readonly unreachable: readonly string[];
  /** The user's account and permissions. Undefined if this user may not ask (`$SYS.REQ.USER.INFO`). */
  readonly user: BrokerUser | undefined;
  readonly permissions: readonly Permission[];
  /** The subscription limit per connection, if it is lower than a process may need. */
  readonly maxSubscriptions: number | undefined;
  readonly jetstream: JetStreamReport | NoJetStream;
}

/** Why JetStream cannot be used. */
export interface NoJetStream {
  readonly why: string;
  /** True if JetStream is enabled, but refuses these credentials or has no cluster leader. */
  readonly on: boolean;
}

/** The JetStream features and resources that are available with these credentials. */
export interface JetStreamReport {
  /** The level of the broker's JetStream API. */
  readonly apiLevel: number;
  /** How many servers of the cluster have JetStream. Undefined if this user may not ask, or another domain stores the mesh. */
  readonly servers: number | undefined;
  /** Whether the cluster is known to have servers for three replicas of a stream. */
  readonly threeReplicas: boolean;
  /** Server clock minus this machine's, and how far off that may be. Milliseconds; NaN if the broker does not tell. */
  readonly clockSkewMs: number;
  readonly clockUncertaintyMs: number;
  readonly domain: string | undefined;
  /** Other JetStream domains in which running processes store this mesh. "" is an unnamed domain. */
  readonly otherDomains: readonly string[];
  /** The account's limits. Undefined if the broker reports none. */
  readonly account: Account | undefined;
  /** The mesh's streams that this user sees. */
  readonly streams: readonly string[];
  /** The mesh's streams that have no room for a message of the maximum size. */
  readonly fullStreams: readonly FullStream[];
  /** The storage use of the mesh's streams and of the account. */
  readonly use?: readonly StoreUse[];
  /** Isolated agents and entities whose work waits in a shared stream, as far as this user may know it. */
  readonly strays?: readonly string[];
  /** True if a prune of the audit trail is running, or was killed before its end. */
  readonly unfinishedPrune?: boolean;
}

const deaf = { lost: () => undefined, restored: () => undefined, error: () => undefined };
const API_TIMEOUT_MS = 2_000;
const PAUSE_MS = 100;

/**
 * Examines a broker without joining a mesh, and changes nothing there. A cluster that has no leader just now is asked again for
 * `timeoutMs`. Throws `NOT_CONNECTED` or `UNAUTHORIZED`.
 */
export async function probeBroker(
  options: Omit<LinkOptions, "name"> & { readonly mesh?: string },
): Promise<BrokerReport> {
  const { mesh = "plexus", ...access } = options;
  const inboxes = options.inboxPrefix ?? (process.env["PLEXUS_INBOX_PREFIX"] || undefined);
  const inbox = createSubjects(mesh, inboxes).inbox("doctor");
  const named = { ...access, inboxPrefix: inbox, name: "plexus-probe" };
  const found = await examine(await Link.open(named, deaf), mesh, inbox, options.timeoutMs);
  // Test the logins only after the first connection has closed, because some users may have only one.
  const dialer = new Dialer(named, deaf.error);
  const contacts = await Promise.allSettled(
    options.servers.map((server) => dialer.contact(server)),
  );
  return {
    ...found,
    tls: contacts.flatMap((one) => (one.status === "fulfilled" ? [one.value.tls] : []))[0],
    unreachable: contacts.flatMap((one) =>
      one.status === "rejected" && contacts.length > 1 ? [(one.reason as Error).message] : [],
    ),
  };
}

async function examine(
  link: Link,
  mesh: string,
  inbox: string,
  timeoutMs: number,
): Promise<Omit<BrokerReport, "tls" | "unreachable">> {
  link.mesh = mesh;
  try {
    const { connection } = link;
    const roundTripMs = await roundTrip(connection);
    const info = connection.info!; // the server reports the user's own max_payload after the login
    const { user, clock } = await askUser(link);
    const rules = user && (await withholdForbidden(link));
    const [jetstream, permissions] = await Promise.all([
      probeJetStream(link, timeoutMs, clock),
      tryPermissions(link, mesh, inbox.slice(0, inbox.lastIndexOf(".")), rules),
    ]);
    return {
      address: connection.getServer(),
      serverId: info.server_id,
      version: info.version,
      cluster: info.cluster,
      maxPayload: info.max_payload,
      roundTripMs,
      headers: info.headers ?? false,
      user,
      permissions,
      maxSubscriptions: await countSubscriptions(link, inbox),
      jetstream,
    };
  } finally {
    await link.close();
  }
}

async function probeJetStream(
  link: Link,
  patienceMs: number,
  clock: Clock,
): Promise<JetStreamReport | NoJetStream> {
  if (!link.mayHaveJetStream) return noJetStream(link);
  const giveUpAt = nowMs() + patienceMs;
  const domains = new Set<string>();
  const asked = askDomains(link, createSubjects(link.mesh), (domain) => domains.add(domain));
  const manager = await managerOf(link, API_TIMEOUT_MS);
  for (;;) {
    try {
      // The loop repeats only if JetStream did not answer.
      const info = await manager.getAccountInfo();
      const level = info.api.level ?? 0;
      const servers = link.domain === undefined ? await countServers(link) : undefined;
      await asked;
      domains.delete(info.domain ?? "");
      const streams = await ownStreams(link);
      return {
        apiLevel: level,
        servers,
        threeReplicas: (servers ?? 0) >= 3,
        ...clock,
        domain: info.domain,
        otherDomains: [...domains],
        account: readAccount(info, link),
        streams,
        ...(await capacityReport(link, streams)),
        strays: await withUnmovedWork(link, streams).catch(() => []),
        unfinishedPrune: await hasUnfinishedPrune(link),
      };
    } catch (error) {
      if (!mayBeTransient(error)) {
        const denial = denialIn(error);
        return { why: (denial ? unauthorized(denial) : (error as Error)).message, on: true };
      }
      if (nowMs() >= giveUpAt) return noJetStream(link);
      await sleep(PAUSE_MS);
    }
  }
}

async function hasUnfinishedPrune(link: Link): Promise<boolean> {
  const name = `STREAM.INFO.${link.mesh}-audit`;
  const info = await look(link, name, (answer) => answer.json<Partial<StreamInfo>>());
  return info?.config !== undefined && isBeingPruned(link.mesh, info.config);
}

function noJetStream({ connection, domain }: Link): NoJetStream {
  if (domain !== undefined) {
    return { why: `no JetStream of domain ${domain} answers here`, on: false };
  }
  return connection.info?.jetstream
    ? { why: "the server says that JetStream is on, but no process answers for it", on: true }
    : { why: "the server runs without JetStream", on: false };
}
