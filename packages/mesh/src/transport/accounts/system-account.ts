import type { NatsConnection } from "@nats-io/transport-node";
import { MeshError } from "@plexus/core";
import { Dialer, type LinkOptions } from "../connection/dialer.ts";

interface Answer<T> {
  readonly server: { readonly id: string; readonly name: string };
  readonly data?: T;
  readonly error?: { readonly description?: string };
}

interface Varz {
  readonly jetstream?: {
    readonly config?: { readonly max_storage: number };
    readonly meta?: { readonly cluster_size: number };
  };
  readonly trusted_operators_claim?: { nats?: { signing_keys?: string[] } }[];
}

const MOST_CONNECTIONS = 65_536; // nats-server's default connection limit
/** The wait before a request is first retried. Each further wait is twice as long. */
const FIRST_WAIT_MS = 1_000;

/** A connection as a user of the NATS system account, which can address every server of a cluster. */
export class SystemAccount implements AsyncDisposable {
  readonly #connection: NatsConnection;
  readonly #timeoutMs: number;

  private constructor(connection: NatsConnection, timeoutMs: number) {
    this.#connection = connection;
    this.#timeoutMs = timeoutMs;
  }

  /** Throws `NOT_CONNECTED` or `UNAUTHORIZED`. */
  static async open(options: LinkOptions): Promise<SystemAccount> {
    const connection = await new Dialer(options, () => undefined).connect();
    return new SystemAccount(connection, options.timeoutMs);
  }

  /** An account's JWT as the broker has stored it, or an empty string if there is none. */
  stored(account: string): Promise<string> {
    return this.#askOne(`$SYS.REQ.ACCOUNT.${account}.CLAIMS.LOOKUP`);
  }

  /** Replaces the JWT of an account, even by an earlier one. @returns the servers that have it now */
  async update(jwt: string): Promise<string[]> {
    const answers = await this.#askAll("$SYS.REQ.CLAIMS.UPDATE", jwt);
    return answers.map(({ server }) => server.name);
  }

  /** The public keys of an account's users that are connected. */
  async users(account: string): Promise<Set<string>> {
    const answers = await this.#askAll<{ connections?: { authorized_user: string }[] }>(
      "$SYS.REQ.SERVER.PING.CONNZ",
      JSON.stringify({ acc: account, auth: true, limit: MOST_CONNECTIONS }),
    );
    const connections = answers.flatMap(({ data }) => data?.connections ?? []);
    return new Set(connections.map((one) => one.authorized_user));
  }

  /** The operator's signing keys in each server's configuration, by server name. */
  async operatorKeys(): Promise<Map<string, string[]>> {
    const answers = await this.#askAll<Varz>("$SYS.REQ.SERVER.PING.VARZ", "");
    return new Map(
      answers.map(({ server, data }) => [
        server.name,
        (data?.trusted_operators_claim ?? []).flatMap(({ nats }) => nats?.signing_keys ?? []),
      ]),
    );
  }

  /** The number of servers that store streams, and the smallest `max_file_store` of those that answer. */
  async stores(): Promise<{ servers: number; leastBytes: number }> {
    const answers = await this.#askAll<Varz>("$SYS.REQ.SERVER.PING.VARZ", "");
    const stores = answers.flatMap(({ data }) => (data?.jetstream?.config ? data.jetstream : []));
    return {
      servers: Math.max(stores.length, ...stores.map(({ meta }) => meta?.cluster_size ?? 0)),
      leastBytes: Math.min(...stores.map(({ config }) => config!.max_storage)),
    };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#connection.close();
  }

  /**
   * Sends a request to this server and to each server that it has a route to. The request is repeated until all have answered, because the
   * system account has its own route, which can come up later than the others.
   */
  async #askAll<T>(subject: string, body: string): Promise<Answer<T>[]> {
    const deadline = performance.now() + this.#timeoutMs;
    const answers = new Map<string, Answer<T>>();
    const servers = new Set<string>();
    for (let waitMs = FIRST_WAIT_MS; ; waitMs *= 2) {
      for (const id of await this.#servers()) servers.add(id);
      const leftMs = deadline - performance.now();
      const maxWait = Math.ceil(Math.max(1, Math.min(waitMs, leftMs)));
      for (const text of await this.#ask(subject, body, servers.size, maxWait)) {
        const answer = JSON.parse(text) as Answer<T>;
        if (answer.error !== undefined) {
          const refusal = `Server ${answer.server.name} refuses ${subject}: ${answer.error.description}.`;
          throw new MeshError("INCOMPATIBLE_BROKER", refusal);
        }
        answers.set(answer.server.id, answer);
      }
      const count = [...servers].filter((id) => answers.has(id)).length;
      if (count === servers.size) return [...answers.values()];
      if (leftMs <= waitMs) throw unanswered(subject, count, servers.size);
    }
  }

  /** The ids of this server and of those to which it has a route. */
  async #servers(): Promise<string[]> {
    const own = await this.#askOne(`$SYS.REQ.SERVER.${this.#connection.info?.server_id}.ROUTEZ`);
    const { server, data } = JSON.parse(own) as Answer<{ routes?: { remote_id: string }[] }>;
    return [server.id, ...(data?.routes ?? []).map((route) => route.remote_id)];
  }

  async #askOne(subject: string): Promise<string> {
    const [text] = await this.#ask(subject, "", 1, this.#timeoutMs);
    if (text === undefined) throw unanswered(subject, 0, 1);
    return text;
  }

  async #ask(subject: string, body: string, count: number, maxWait: number): Promise<string[]> {
    const options = { strategy: "count", maxMessages: count, maxWait } as const;
    try {
      const messages = await this.#connection.requestMany(subject, body, options);
      return await Array.fromAsync(messages, (message) => message.string());
    } catch (cause) {
      const text = `The broker does not answer ${subject}: ${(cause as Error).message}.`;
      throw new MeshError("NOT_CONNECTED", text, { cause });
    }
  }
}

function unanswered(subject: string, answered: number, asked: number): MeshError {
  return new MeshError("TIMEOUT", `${answered} of ${asked} servers have answered ${subject}.`);
}
