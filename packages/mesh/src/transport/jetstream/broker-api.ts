import { ignoring } from "../../base/expected-errors.ts";
import { isNoMessage } from "./error.ts";
import type { ApiMessage } from "./stored-message.ts";

export type { ConsumerConfig, ConsumerInfo, StreamInfo } from "@nats-io/jetstream";

/** Sends requests to the JetStream API. `name` is the subject after `$JS.API.`. */
export interface BrokerApi {
  api<Answer>(name: string, body: object): Promise<Answer>;
}

/** Asks a stream's leader for one message, as it is stored. Resolves to undefined if no message matches. */
export async function getMessage(
  broker: BrokerApi,
  stream: string,
  query: object,
): Promise<ApiMessage | undefined> {
  const asked = broker.api<{ message: ApiMessage }>(`STREAM.MSG.GET.${stream}`, query);
  return (await asked.catch(ignoring(isNoMessage)))?.message;
}

/** Reads all pages of a list of streams or consumers, such as `STREAM.NAMES`. */
export async function listAll<T = string>(
  broker: BrokerApi,
  name: string,
  query: object = {},
): Promise<T[]> {
  type Page = { streams?: T[] | null; consumers?: T[] | null; total: number };
  const found: T[] = [];
  for (;;) {
    const page = await broker.api<Page>(name, { ...query, offset: found.length });
    const items = page.streams ?? page.consumers ?? [];
    found.push(...items);
    if (items.length === 0 || found.length >= page.total) return found;
  }
}
