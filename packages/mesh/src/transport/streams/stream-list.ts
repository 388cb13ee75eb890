import { JetStreamApiError, type ApiError, type StreamInfo } from "@nats-io/jetstream";
import { MeshError } from "@plexus/core";
import type { Link } from "../connection/link.ts";
import { readList, type BrokerApi, type Listing } from "../jetstream/broker-api.ts";

/** A cluster waits 4 s for a lost broker's part of a list. */
export const LIST_MS = 6_000;

export interface ListOptions {
  /** Leaves silent streams out, for work that one stream without a leader must not stop. */
  readonly skipSilent?: boolean;
}

/** The JetStream API with the errors of nats.js, whose own lists do not say what they omit. */
export function apiOf({ connection, api }: Link, timeout = LIST_MS): BrokerApi {
  return {
    async api<Answer>(name: string, body: object) {
      const reply = await connection.request(`${api}.${name}`, JSON.stringify(body), { timeout });
      const answer = reply.json<Answer & { error?: ApiError }>();
      if (answer.error) throw new JetStreamApiError(answer.error);
      return answer;
    },
  };
}

/**
 * Lists the account's streams, or those that share a subject with `subject`. A silent stream has
 * only a name, so `silent` keeps those that are named like the streams of `mesh`.
 */
export async function surveyStreams(
  broker: BrokerApi,
  mesh: string,
  subject?: string,
): Promise<Listing<StreamInfo>> {
  const { found, silent } = await readList<StreamInfo>(broker, "STREAM.LIST", { subject });
  return { found, silent: silent.filter((name) => isNamedFor(mesh, name)) };
}

export function isNamedFor(mesh: string, stream: string): boolean {
  return stream.replace(/^(?:KV|OBJ)_/, "").startsWith(`${mesh}-`);
}

/** The entries of a list. Throws `NOT_CONNECTED` if some are silent, so that none is overlooked. */
export function whole<T>({ found, silent }: Listing<T>): T[] {
  if (silent.length === 0) return found;
  throw new MeshError("NOT_CONNECTED", `No broker answers for ${silent.join(", ")}`);
}
