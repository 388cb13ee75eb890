import type { HostedAgent } from "./messaging/calls/hosted-agent.ts";
import type { Registry } from "./runtime/membership/registry.ts";
import type { HostedEntity } from "./data/partitions/partition-host.ts";
import type { Runtime } from "./runtime/runtime.ts";

/** The parts of a session that are affected when its connection is replaced. */
interface ConnectionUsers {
  readonly hosting: { readonly agents: Iterable<HostedAgent> };
  readonly hostedEntities: Iterable<HostedEntity>;
  readonly registry: Registry;
}

/**
 * Lets the link replace its connection when credentials are renewed or the broker shuts down, and logs both events.
 * @param elsewhere is called after the process has moved to another broker
 */
export function keepConnectionMoving(
  users: ConnectionUsers,
  runtime: Runtime,
  elsewhere: () => void,
): void {
  const { link, inbox, metrics, log } = runtime;
  function* replies(): Iterable<string | undefined> {
    for (const { running } of users.hosting.agents)
      for (const call of running.values()) yield call.reply;
    for (const { unanswered } of users.hostedEntities)
      for (const { reply } of unanswered) yield reply;
  }
  link.keepMoving(
    { probe: `${inbox.prefix}.probe`, replies },
    {
      expiry: (atMs) => {
        metrics.credentialsExpiry.value = atMs === Infinity ? 0 : Math.round(atMs / 1_000);
      },
      expiring: (atMs) => {
        const expiresAt = new Date(atMs).toISOString();
        log.warn({ expiresAt }, "the credentials expire soon: issue new ones");
      },
      renewed: () => {
        metrics.renewals.value++;
        log.info({}, "credentials renewed");
        users.registry.reconnected(); // the registry's watch belongs to the NATS client of the old connection
      },
      evaded: (server) => {
        log.info({ server }, "the broker shuts down: moved to another one");
        elsewhere();
        users.registry.reconnected();
      },
    },
  );
}
