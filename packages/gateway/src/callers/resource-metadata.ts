import type { Edge } from "../server/edge.ts";
import { sendJson } from "../server/exchange.ts";

export const METADATA_PATH = "/.well-known/oauth-protected-resource";

/** Tells OAuth clients where they get a token for the gateway, or for an address below it (RFC 9728). */
export function mountResourceMetadata({ app, url, settings }: Edge): void {
  const issuers = settings.callers?.issuers ?? [];
  if (issuers.length === 0) return;
  const scopes = [...new Set(issuers.flatMap((one) => one.scopes))];
  app.get(`${METADATA_PATH}/*`, (c) =>
    sendJson(c, 200, {
      resource: url + new URL(c.req.url).pathname.slice(METADATA_PATH.length),
      authorization_servers: issuers.map(({ issuer }) => issuer),
      bearer_methods_supported: ["header"],
      ...(scopes.length > 0 && { scopes_supported: scopes }),
    }),
  );
}
