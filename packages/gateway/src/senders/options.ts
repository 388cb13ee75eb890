import type { WebhookVerifier } from "@plexus/assistant";
import { statedLimits, type Topic } from "@plexus/core";
import { z } from "zod";
import { contract, name, rights, type Rights, type Settings } from "../base/settings.ts";

/**
 * How long a sender's topics remember the id of a delivery. GitHub and Stripe deliver again for
 * three days, and the schedule that Standard Webhooks suggests ends after 76 hours.
 */
export const REDELIVERY_MS = 4 * 86_400_000;

// A secret may be undefined until the gateway starts, because `plexus deploy` and `plexus auth`
// read the options on machines that do not have it.
const secret = z.string().or(z.undefined());

const sender = z.strictObject({
  /** How the sender signs: by Standard Webhooks, or as GitHub, Stripe or Slack do. */
  signature: z.enum(["standard", "github", "stripe", "slack"]).optional(),
  /** The signing secret, or a list during a rotation. */
  secret: secret.or(z.array(secret).readonly()).optional(),
  /** Your own check, in place of `signature` and `secret`. It may return `{ id, kind }`. */
  verify: z
    .custom<WebhookVerifier>((one) => typeof one === "function", "expected a function")
    .optional(),
  /** For a sender that does not sign: the name of its entry in `callers.keys`. */
  caller: name.optional(),
  /** The tenant of a signed sender's events, and of the work that they cause. */
  tenant: rights.shape.tenant,
  /** The parameter of each topic that must be the sender's tenant: `{ "topic:orders": "shop" }`. */
  perTenant: rights.shape.perTenant,
  /** The topics on which a sender with a tenant may publish any event: `"topic:orders"`, or `"*"`. */
  allTenants: rights.shape.allTenants,
  /** The durable topic for each kind of event, such as `"issues.opened"`, `"issues"` or `"*"`. */
  events: z.record(z.string(), contract<Topic>("topic")),
  /** With `false`, an authentic body that misses its topic's schema gets 400, and is not stored. */
  keepInvalid: z.boolean().optional(),
});
export type SenderOptions = z.output<typeof sender>;

export const senderOptions = z.record(name, sender).optional();
export type Senders = Readonly<Record<string, SenderOptions>>;

/** The rights of a signed sender. It needs none to publish on the topics in its `events`. */
export function senderRights({ tenant, perTenant, allTenants }: SenderOptions): Rights {
  return { agents: [], topics: [], states: [], tenant, perTenant, allTenants };
}

/** The topics on which the senders publish, each with the `dedupe` that it needs. */
export function senderTopics(senders: Senders = {}): Topic[] {
  const topics = new Set(Object.values(senders).flatMap(({ events }) => Object.values(events)));
  return [...topics].map(withLongDedupe);
}

/** Returns the contract with a `dedupe` that outlasts a sender's redeliveries. */
export function withLongDedupe(topic: Topic): Topic {
  const { durable, stream } = topic;
  if (!durable || stream !== undefined || durable.dedupeMs >= REDELIVERY_MS) return topic;
  const stated = [...statedLimits(durable), "dedupeMs" as const];
  return { ...topic, durable: { ...durable, dedupeMs: REDELIVERY_MS, stated } };
}

/** Describes the first mistake in the senders' options, if there is one. */
export function sendersProblem(senders: Senders, callers: Settings["callers"]): string | undefined {
  for (const [key, one] of Object.entries(senders)) {
    const problem = credentialProblem(one, callers) ?? eventsProblem(one.events);
    if (problem !== undefined) return `gateway.senders.${key}: ${problem}.`;
  }
  return undefined;
}

function credentialProblem(one: SenderOptions, callers: Settings["callers"]): string | undefined {
  const either = "give either signature and secret, or caller, or verify";
  if ([one.signature, one.caller, one.verify].filter(Boolean).length !== 1) return either;
  if (!one.signature && "secret" in one) return either;
  if (one.caller === undefined) return undefined;
  if (one.tenant ?? one.perTenant ?? one.allTenants)
    return "tenant, perTenant and allTenants of a caller belong in its entry of callers.keys";
  if (callers?.keys.some((key) => key.name === one.caller)) return undefined;
  return "caller must be the name of an entry in callers.keys";
}

function eventsProblem(events: SenderOptions["events"]): string | undefined {
  if (Object.keys(events).length === 0) return "events names no topic";
  for (const [kind, topic] of Object.entries(events)) {
    if (kind !== "*" && kind.includes("*"))
      return `${kind} cannot have a wildcard. The kind "a" includes "a.b", and "*" includes all`;
    const { durable } = topic;
    if (!durable) return `topic ${topic.name} must be durable`;
    const limitMs = statedLimits(durable).includes("dedupeMs") ? durable.dedupeMs : durable.keepMs;
    if (limitMs < REDELIVERY_MS)
      return `a sender delivers an event again for days, so the keep and dedupe of topic ${topic.name} must be at least "4d", or left out`;
  }
  return undefined;
}
