import {
  AGENT_CARD_PATH,
  AgentCard,
  canonicalizeAgentCard,
  type AgentInterface,
} from "@a2a-js/sdk";
import {
  Client,
  DefaultAgentCardResolver,
  JsonRpcTransportFactory,
  RestTransportFactory,
  TenantTransportDecorator,
  type Transport,
} from "@a2a-js/sdk/client";
import { unlimitedFetch, MeshError, quote } from "@plexus/core";
import { base64url, flattenedVerify, type FlattenedJWSInput } from "jose";
import { limitBody } from "../imports/remote.ts";
import { refusalFor } from "./errors.ts";
import type { A2aRemote } from "./options.ts";

const MAX_BYTES = 4 * 1_048_576;
/** Streams get a higher limit, because each word arrives in its own envelope. */
const MAX_STREAMED_BYTES = 16 * MAX_BYTES;
const MAX_SIGNATURES = 8;
const BINDINGS = ["JSONRPC", "HTTP+JSON", "GRPC"];
const legacyCompat = { enabled: true };

/** The connection to one remote agent. Headers go only to the origins that the operator has configured, whatever the card says. */
export class Peer {
  readonly #name: string;
  readonly #options: A2aRemote;
  #current: { readonly chosen: string; readonly transport: Transport } | undefined;

  constructor(name: string, options: A2aRemote) {
    this.#name = name;
    this.#options = options;
  }

  /** Fetches the card again, and returns a client for the chosen interface. */
  async meet(
    signal: AbortSignal,
  ): Promise<{ card: AgentCard; client: Client; streaming: boolean }> {
    const card = await this.#card(signal);
    const way = this.#choose(card);
    const chosen = JSON.stringify(way);
    if (this.#current?.chosen !== chosen) {
      this.close();
      this.#current = {
        chosen,
        transport: await this.#transport(way, { ...card, supportedInterfaces: [way] }),
      };
    }
    const { transport } = this.#current;
    const client = new Client(
      way.tenant ? new TenantTransportDecorator(transport, way.tenant) : transport,
      card,
    );
    const { headers } = this.#options;
    // The extended card may have more skills. Some agents announce one and have none.
    const extended =
      headers &&
      (await client.getAgentCard({ signal, serviceParameters: headers }).catch(() => card));
    // In these streams the SDK drops `append`, so each chunk would replace the one before.
    const lossy = way.protocolVersion.startsWith("0.") && way.protocolBinding !== "JSONRPC";
    const streaming = !lossy && card.capabilities?.streaming === true;
    const capabilities = { streaming, extensions: [] };
    return {
      card: extended ?? card,
      client: new Client(client.transport, { ...card, capabilities }),
      streaming,
    };
  }

  close(): void {
    // The SDK has no method that closes its channel.
    (
      this.#current?.transport as { grpcClient?: { close(): void } } | undefined
    )?.grpcClient?.close();
    this.#current = undefined;
  }

  async #card(signal: AbortSignal): Promise<AgentCard> {
    const { headers, keys } = this.#options;
    const url = new URL(this.#options.url);
    if (!url.pathname.endsWith(".json"))
      url.pathname = url.pathname.replace(/\/?$/, `/${AGENT_CARD_PATH}`);
    const answer = await this.#fetch(url, {
      signal,
      headers: { ...headers, "a2a-version": "1.0" },
    });
    const json = (await answer.json().catch(() => undefined)) as AgentCard | undefined;
    if (!answer.ok || typeof json?.name !== "string")
      throw new MeshError(
        "NO_AGENT",
        `${url.origin}${url.pathname} is no agent card (status ${answer.status}).`,
      );
    if (keys && !(await isSigned(json, keys)))
      throw new MeshError(
        "UNTRUSTED",
        `None of import.a2a.${this.#name}.keys has signed the card.`,
      );
    // A signature covers only the fields of 1.0.
    if (keys || json.supportedInterfaces) return AgentCard.fromJSON(json);
    return new DefaultAgentCardResolver({ legacyCompat }).normalizeAgentCard(json);
  }

  #choose({ supportedInterfaces }: AgentCard): AgentInterface {
    const { url, origins, binding } = this.#options;
    const bindings = binding ? [binding] : BINDINGS;
    const spoken = ["1.", "0."].flatMap((major) =>
      supportedInterfaces.filter(
        (one) =>
          (one.protocolVersion || "1.").startsWith(major) && bindings.includes(one.protocolBinding),
      ),
    );
    if (spoken.length === 0)
      throw new MeshError("NO_AGENT", `The card offers no ${bindings.join(" or ")}.`);
    const allowed = new Set([url, ...origins].map((one) => new URL(one).origin));
    const found = spoken.find((one) => allowed.has(this.#originOf(one)));
    if (found) return found;
    throw new MeshError(
      "UNTRUSTED",
      `The card names ${quote(this.#originOf(spoken[0]!))}. If you trust that, add it to import.a2a.${this.#name}.origins.`,
    );
  }

  #originOf({ url, protocolBinding }: AgentInterface): string {
    const bare = protocolBinding === "GRPC" && !url.includes("://");
    return (
      URL.parse(bare ? `${new URL(this.#options.url).protocol}//${url}` : url)?.origin ??
      "no address"
    );
  }

  async #transport(way: AgentInterface, card: AgentCard): Promise<Transport> {
    if (way.protocolBinding === "GRPC")
      return (await import("./grpc.ts")).grpcTransport(new URL(this.#originOf(way)), card);
    const Factory =
      way.protocolBinding === "JSONRPC" ? JsonRpcTransportFactory : RestTransportFactory;
    return new Factory({ legacyCompat, fetchImpl: this.#fetch }).create(way.url, card);
  }

  readonly #fetch: typeof fetch = async (url, init) => {
    const streamed = new Headers(init?.headers).get("accept") === "text/event-stream";
    // If fetch times out a stream, polling takes over. All other requests have the import's timeout.
    const answer = await (streamed ? fetch : unlimitedFetch)(url, { ...init, redirect: "error" });
    const refusal = refusalFor(this.#name, answer);
    if (refusal) {
      await answer.body?.cancel();
      throw refusal;
    }
    const maxBytes = streamed ? MAX_STREAMED_BYTES : MAX_BYTES;
    return limitBody(answer, maxBytes, `The answer of ${this.#name} is too long.`);
  };
}

async function isSigned(json: AgentCard, keys: NonNullable<A2aRemote["keys"]>): Promise<boolean> {
  const payload = base64url.encode(canonicalizeAgentCard(json));
  const checks = AgentCard.fromJSON(json)
    .signatures.slice(0, MAX_SIGNATURES)
    .flatMap((one) =>
      keys.map((key) => flattenedVerify({ ...one, payload } as FlattenedJWSInput, key)),
    );
  return (await Promise.allSettled(checks)).some(({ status }) => status === "fulfilled");
}
