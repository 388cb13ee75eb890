import {
  ResourceNotFoundError,
  type ReadResourceResult,
  type Resource,
  type ResourceTemplateType,
} from "@modelcontextprotocol/server";
import type { Caller } from "../facade/caller.ts";
import type { Where } from "../facade/feeds.ts";

type Address =
  | { readonly topic: string; readonly where: Where }
  | { readonly state: string; readonly key: string | undefined };

const mimeType = "application/json";

export function isMeshUri(uri: unknown): uri is string {
  return typeof uri === "string" && uri.startsWith("plexus:");
}

/** Parses a resource URI into a topic or a state. Throws unless the caller may read the resource. */
export function addressOf({ topics, states }: Caller, uri: string): Address {
  const [, topic, query] = /^plexus:\/\/topics\/([^/?]+)(\?.*)?$/.exec(uri) ?? [];
  if (topic && topics.list().some(({ name }) => name === topic)) {
    const where = Object.fromEntries(new URLSearchParams(query));
    topics.contract(topic, where);
    return { topic, where };
  }
  const [, state, key] = /^plexus:\/\/states\/([^/]+)(?:\/(.+))?$/.exec(uri) ?? [];
  if (!state || !states.list().some(({ name }) => name === state))
    throw new ResourceNotFoundError(uri);
  try {
    return { state, key: key && decodeURIComponent(key) };
  } catch {
    throw new ResourceNotFoundError(uri);
  }
}

function about<T>(
  address: T,
  what: string,
  { name, description }: { name: string; description: string },
) {
  return {
    ...address,
    name,
    mimeType,
    description: [`${what} ${name}`, description].filter(Boolean).join(": "),
  };
}

/** Topics and states as resources. */
export class Resources {
  /** The newest event of each URI that this gateway follows, for topics that store no events. */
  readonly #latestEvents = new Map<string, { followers: number; value?: unknown }>();

  list({ topics, states }: Caller): Resource[] {
    return [
      ...topics
        .list()
        .map((one) => about({ uri: `plexus://topics/${one.name}` }, "The newest event of", one)),
      ...states
        .list()
        .map((one) => about({ uri: `plexus://states/${one.name}` }, "The keys of", one)),
    ];
  }

  templates({ topics, states }: Caller): ResourceTemplateType[] {
    return [
      ...topics
        .list()
        .filter((one) => one.parameters.length > 0)
        .map((one) =>
          about(
            { uriTemplate: `plexus://topics/${one.name}{?${one.parameters.join(",")}}` },
            "The newest matching event of",
            one,
          ),
        ),
      ...states
        .list()
        .map((one) =>
          about({ uriTemplate: `plexus://states/${one.name}/{key}` }, "A value of", one),
        ),
    ];
  }

  async read(caller: Caller, uri: string): Promise<ReadResourceResult> {
    return {
      contents: [{ uri, mimeType, text: JSON.stringify((await this.#value(caller, uri)) ?? null) }],
    };
  }

  /** Subscribes to a resource. Resolves, once no change can be missed, with a function that unsubscribes. */
  async follow(caller: Caller, uri: string, changed: () => void): Promise<() => void> {
    const address = addressOf(caller, uri);
    if ("state" in address) {
      let begun = false; // ignore the current values that a watch reports first
      const stop = await caller.states.watch(address.state, () => begun && changed(), address);
      begun = true;
      return stop;
    }
    const { durable } = caller.topics.contract(address.topic, address.where);
    const stop = await caller.topics.follow(
      address.topic,
      ({ value }) => {
        const kept = this.#latestEvents.get(uri);
        if (kept && !durable) kept.value = value;
        changed();
      },
      address,
    );
    const heard = this.#latestEvents.getOrInsertComputed(uri, () => ({ followers: 0 }));
    heard.followers++;
    return () => {
      stop();
      if (--heard.followers === 0) this.#latestEvents.delete(uri);
    };
  }

  async #value(caller: Caller, uri: string): Promise<unknown> {
    const address = addressOf(caller, uri);
    if ("topic" in address)
      return (
        (await caller.topics.last(address.topic, address.where)) ?? this.#latestEvents.get(uri)
      )?.value;
    if (address.key === undefined) return caller.states.keys(address.state);
    const found = await caller.states.get(address.state, address.key);
    if (!found) throw new ResourceNotFoundError(uri);
    return found.value;
  }
}
