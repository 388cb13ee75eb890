// The signed senders that a service declares. They get no right until a mesh file lists them.
import { defined, type Topic } from "@plexus/core";
import { z } from "zod";
import { publicName } from "../facade/topics.ts";
import { senderOptions, sendersProblem, type Senders } from "../senders/options.ts";

const { signature, tenant } = senderOptions.unwrap().valueType.shape;
// The message does not quote the value, which may be a secret that was given by mistake.
const VARIABLE = "must be the name of a variable, such as ACME_SECRET, and not the secret";

export const DeclaredSenders = z
  .record(
    senderOptions.unwrap().keyType,
    z.strictObject({
      signature: signature.unwrap(),
      secretEnv: z
        .string(VARIABLE)
        .regex(/^[A-Z_][A-Z0-9_]*$/, VARIABLE)
        .refine((name) => !Object.values(process.env).includes(name), VARIABLE),
      tenant,
      /** The parameter of the sender's topics that must be its tenant. */
      perTenant: z.string().optional(),
      /** The name of the topic for each kind of event. */
      events: z.record(z.string(), z.string()),
    }),
  )
  .default({});

type Declared = z.output<typeof DeclaredSenders>;

/** Returns each sender with the `perTenant` of the gateway's options, or else the first mistake. */
export function readSenders(declared: Declared, topicOf: (name: string) => Topic) {
  const options: Record<string, Senders[string]> = {};
  const senders = [];
  for (const [name, { perTenant: parameter, ...one }] of Object.entries(declared)) {
    const events = Object.entries(one.events).map(([kind, key]) => [kind, topicOf(key)] as const);
    const topics = events.map(([, topic]) => topic);
    const problem = tenantProblem(one.tenant, parameter, topics);
    if (problem !== undefined) return `senders.${name}: ${problem}.`;
    options[name] = { signature: one.signature, events: Object.fromEntries(events) };
    const bound = topics.map((topic) => [`topic:${publicName(topic)}`, parameter] as const);
    senders.push({
      name,
      ...one,
      ...defined({ perTenant: parameter && Object.fromEntries(bound) }),
    });
  }
  return sendersProblem(options, undefined) ?? senders;
}

function tenantProblem(owner: string | undefined, parameter: string | undefined, topics: Topic[]) {
  if (owner === undefined) return parameter === undefined ? undefined : "per_tenant needs a tenant";
  const open = topics.find((one) => !one.parameters.includes(parameter ?? ""));
  return open && `per_tenant must name the {parameter} of topic ${open.name} that holds the tenant`;
}
