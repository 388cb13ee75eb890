import { ifAllowed } from "../runtime/if-allowed.ts";
import { listAll } from "../transport/jetstream/broker-api.ts";
import type { Pass } from "./pass.ts";
import { ageOf, type Retention } from "./policy.ts";

/** The names of the mesh's streams. A cluster names those without a leader too, which its list omits. */
export async function streamNames(pass: Pass): Promise<string[]> {
  const { mesh, topics } = pass.session;
  const read = () => pass.ask(() => listAll(pass.js, "STREAM.NAMES", { subject: `${mesh}.>` }));
  return (await ifAllowed(topics.services, "STREAM.NAMES", read)) ?? [];
}

/** The streams of topics or of journals that have an age, but are not among the listed ones. */
export function unlisted(
  streams: readonly string[],
  store: { stream(name: string): string },
  listed: readonly string[],
  ages: Retention["topics"],
): string[] {
  const known = new Set(listed.map((name) => store.stream(name)));
  const named = typeof ages === "object" ? Object.keys(ages) : [];
  const nameOf = new Map(named.map((name) => [store.stream(name), name]));
  return streams
    .filter((stream) => stream.startsWith(store.stream("")) && !known.has(stream))
    .filter((stream) => ageOf(ages, nameOf.get(stream) ?? "*") !== undefined);
}
