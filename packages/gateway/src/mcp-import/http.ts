import {
  StreamableHTTPClientTransport,
  extractWWWAuthenticateParams,
  type FetchLike,
} from "@modelcontextprotocol/client";
import { MeshError, outageOf, unlimitedFetch } from "@plexus/core";
import { unserved } from "../imports/refusal.ts";
import { limitBody } from "../imports/remote.ts";
import type { OAuth } from "./oauth.ts";
import type { McpServer } from "./options.ts";

const MAX_ANSWER_BYTES = 16 * 1_024 * 1_024;
const TOO_LONG = `The MCP server's answer has more than ${MAX_ANSWER_BYTES} bytes.`;
const MAX_RENEWALS = 3; // enough to try another gateway's token, a fresh token, and a token with a wider scope

/** The transport to an MCP server at a URL. Headers and tokens are sent only to that URL's origin. */
export function httpTransport({ url, headers = {} }: McpServer, oauth: OAuth | undefined) {
  const send: FetchLike = async (address, init) => {
    for (let renewals = 0; ; renewals++) {
      const token = oauth?.token;
      // Calls have the import's timeout. The long-lived GET stream relies on fetch's own timeouts to notice a dead connection.
      const carry = init?.method === "POST" ? unlimitedFetch : fetch;
      const request = { ...init, redirect: "manual" } as const;
      const response = await (oauth
        ? oauth.send(address, request, carry)
        : carry(address, request));
      const { status } = response;
      // The SDK's error for such an answer has no headers, and so no `Retry-After`.
      if (status !== 403 && outageOf(response)?.afterMs && isToolCall(init?.body)) {
        await response.body?.cancel();
        throw status === 429
          ? unserved("RATE_LIMITED", "The MCP server asks for fewer calls.", response)
          : unserved("AGENT_LOST", `The MCP server answers with ${status}.`, response);
      }
      if (status !== 401 && status !== 403) return limitBody(response, MAX_ANSWER_BYTES, TOO_LONG);
      await response.body?.cancel();
      const challenge = extractWWWAuthenticateParams(response);
      const curable = status === 401 || challenge.error === "insufficient_scope";
      if (!oauth || !curable || renewals === MAX_RENEWALS) {
        const text = `The MCP server refuses the gateway (HTTP ${status}). Check headers or oauth of the import.`;
        throw new MeshError("UNAUTHORIZED", text);
      }
      await oauth.renew(token, challenge);
    }
  };
  return new StreamableHTTPClientTransport(new URL(url!), {
    fetch: send,
    requestInit: { headers },
    redirectPolicy: "same-origin",
  });
}

function isToolCall(body: unknown): boolean {
  const message = typeof body === "string" ? (JSON.parse(body) as { method?: unknown }) : {};
  return message.method === "tools/call";
}
