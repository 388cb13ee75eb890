import { createSubjects, toMs, type Subjects } from "@plexus/core";
import { fromEnvironment, nameFrom } from "./base/environment.ts";
import { identify, streamBytes, type ConnectOptions, type Identity } from "./connect-options.ts";
import { Link, type LinkEvents } from "./transport/connection/link.ts";
import { chooseCredentials } from "./transport/connection/options.ts";
import { DEFAULT_SERVER, parseServers } from "./transport/connection/servers.ts";
import { openIdentity } from "./trust/identity/identity-file.ts";
import { Member } from "./trust/identity/member.ts";

/** A connection to the broker, with the identity of this process. */
export interface OpenLink extends Identity {
  readonly link: Link;
  readonly subjects: Subjects;
  readonly trust: Member | undefined;
}

/** Reads the identity that the environment names, for tools that do not join the mesh. Undefined if there is no identity. */
export function identityInUse(): { mesh: string; role: string; inboxPrefix: string } | undefined {
  const identity = openIdentity({})?.first;
  if (identity === undefined) return undefined;
  const { mesh } = identity.directory;
  const { name, role } = identity.certificate.principal;
  return { mesh, role, inboxPrefix: `_INBOX.${mesh}.${name}` };
}

/** Opens a connection from the options and the environment. Throws the same errors as `connect`. */
export async function openLink(options: ConnectOptions, events: LinkEvents): Promise<OpenLink> {
  const file = openIdentity(options);
  const identity = identify(options, file?.first);
  const { servers, ...inUrl } =
    options.servers === undefined
      ? parseServers(fromEnvironment("PLEXUS_SERVERS") ?? DEFAULT_SERVER, "PLEXUS_SERVERS")
      : parseServers(options.servers);
  const own = file && `_INBOX.${identity.mesh}.${file.first.certificate.principal.name}`;
  const inboxPrefix = options.inboxPrefix ?? fromEnvironment("PLEXUS_INBOX_PREFIX") ?? own;
  const subjects = createSubjects(identity.mesh, inboxPrefix);
  const domain =
    options.domain === ""
      ? undefined
      : nameFrom("JetStream domain", options.domain, "PLEXUS_DOMAIN");
  const maxBytes = streamBytes(options.streams);
  const link = await Link.open(
    {
      ...chooseCredentials(options, inUrl),
      ...(options.tls === undefined ? {} : { tls: options.tls }),
      inboxPrefix: `${subjects.inbox(identity.client)}.nats`,
      servers,
      name: identity.client,
      timeoutMs: toMs(options.timeout ?? "5s"),
      ...(domain === undefined ? {} : { domain }),
    },
    {
      ...events,
      error: (error) => {
        identity.log.error({ err: error }, "error on the connection to the broker");
        events.error(error);
      },
    },
  );
  link.mesh = identity.mesh;
  link.streamBytes = maxBytes;
  const context = { ...identity, link, subjects };
  const trust = file && new Member(context, file);
  try {
    await trust?.join(toMs(options.timeout ?? (link.clustered ? "30s" : "5s")));
  } catch (error) {
    trust?.close();
    await link.close();
    throw error;
  }
  return { ...context, trust };
}
