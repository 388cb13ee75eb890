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

/** A list of streams or consumers. */
export interface Listing<T> {
  readonly found: T[];
  /** The names of those for which no broker of a cluster has answered, as during an election. */
  readonly silent: string[];
}

type Entry = string | { name?: string; config: { name?: string } };
interface Page<T> {
  readonly streams?: T[] | null;
  readonly consumers?: T[] | null;
  /** Also names the entries whose brokers are known to be down, which are listed without a state. */
  readonly missing?: string[] | null;
  readonly total: number;
}

/** Reads all pages of a list of streams or consumers, such as `STREAM.LIST`. */
export async function readList<T extends Entry>(
  broker: BrokerApi,
  name: string,
  query: object = {},
): Promise<Listing<T>> {
  const [found, silent]: [T[], string[]] = [[], []];
  for (;;) {
    const offset = found.length + silent.length;
    const page = await broker.api<Page<T>>(name, { ...query, offset });
    const entries = page.streams ?? page.consumers ?? [];
    const listed = new Set(entries.map(nameOf));
    found.push(...entries);
    silent.push(...(page.missing ?? []).filter((one) => !listed.has(one)));
    const read = found.length + silent.length;
    if (read === offset || read >= page.total) return { found, silent };
  }
}

function nameOf(entry: Entry): string | undefined {
  return typeof entry === "string" ? entry : (entry.name ?? entry.config.name);
}

/** Reads a list of names, such as `STREAM.NAMES`. These lists also have what does not answer. */
export async function listAll(broker: BrokerApi, name: string, query?: object): Promise<string[]> {
  return (await readList<string>(broker, name, query)).found;
}
