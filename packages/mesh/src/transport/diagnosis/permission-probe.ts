import { RPC_QUEUE } from "@plexus/core";
import { isMissing } from "../streams/account.ts";
import { forbiddenBy, type Rules } from "../connection/forbidden-subjects.ts";
import type { Link } from "../connection/link.ts";
import { permissionTable, type Permission } from "../permissions/permissions.ts";
import { refusedAmong } from "../connection/permission-probe.ts";

const UNUSED = "plexus-nobody"; // no agent, stream or key has this name
/** Subjects on which an empty message has an effect (purge, delete, start a tap). They are not tested, and are assumed to be allowed. */
const EFFECTIVE = /\.API\.STREAM\.(?:PURGE|DELETE)\.|^[^.]+\.tap$/;

/**
 * Tests which subjects the broker denies this user, for each use of the mesh, such as hosting agents. It publishes messages that no process
 * receives and no stream stores, and briefly subscribes to unused subjects.
 * @param inboxPrefix the prefix on which this user's answers arrive
 * @param rules the user's permissions, if known: a subscription that they forbid is not tried
 */
export async function tryPermissions(
  link: Link,
  mesh: string,
  inboxPrefix: string,
  rules?: Rules,
): Promise<readonly Permission[]> {
  const registry = `KV_${mesh}-registry`;
  // The first process to join must also be allowed to create the registry.
  const first = (await isMissing(link, registry)) ? [`${link.api}.STREAM.CREATE.${registry}`] : [];
  const table = permissionTable({ mesh, inboxPrefix, domain: link.domain });
  const wanted = table.map(({ activity, publish, subscribe }) => ({
    activity,
    publish: activity === "join" ? publish.concat(first) : publish,
    subscribe,
  }));
  const forbids = forbiddenBy(rules?.subscribe);
  const isForbidden = (pattern: string): boolean => forbids(exampleOf(pattern));
  const tried = wanted.map(({ publish, subscribe }) => ({
    publish,
    subscribe: subscribe.filter((pattern) => !isForbidden(pattern)),
  }));
  const refused = await trySubjects(link, mesh, tried);
  return wanted.map(({ activity, publish, subscribe }) => ({
    activity,
    publish: publish.filter((pattern) => refused.publish.has(pattern)),
    subscribe: subscribe.filter(
      (pattern) => isForbidden(pattern) || refused.subscribe.has(pattern),
    ),
  }));
}

/** Tests an example subject of each pattern, and returns the patterns that the broker refuses. */
export async function trySubjects(
  link: Link,
  mesh: string,
  wanted: readonly Pick<Permission, "publish" | "subscribe">[],
): Promise<Record<"publish" | "subscribe", ReadonlySet<string>>> {
  const subscriptions = new Map(
    [...new Set(wanted.flatMap(({ subscribe }) => subscribe))].map((pattern) => {
      const options = pattern.startsWith(`${mesh}.rpc.`) ? { queue: RPC_QUEUE } : {};
      return [pattern, link.subscribe(exampleOf(pattern), () => undefined, options)] as const;
    }),
  );
  const published = new Set(wanted.flatMap(({ publish }) => publish));
  const harmless = [...published].filter(isHarmless);
  const refused = await refusedAmong(link, harmless.map(exampleOf));
  await link.refusals.settled();
  for (const subscription of subscriptions.values()) subscription.unsubscribe();
  const unheard = [...subscriptions].filter(([, { refusal }]) => refusal?.code === "UNAUTHORIZED");
  return {
    publish: new Set(harmless.filter((pattern) => refused.has(exampleOf(pattern)))),
    subscribe: new Set(unheard.map(([pattern]) => pattern)),
  };
}

/** True if an empty message on this subject has no effect. */
export function isHarmless(pattern: string): boolean {
  return !EFFECTIVE.test(pattern);
}

/** A subject that the pattern covers, and that is not in use. */
export function exampleOf(pattern: string): string {
  return pattern.replaceAll("*", UNUSED).replace(/>$/, `${UNUSED}.${UNUSED}`);
}
