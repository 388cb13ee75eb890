import { parseServers } from "@plexus/mesh";
import { disclosed } from "../base/errors.ts";
import { personOf } from "../facade/inbox.ts";
import type { Edge } from "../server/edge.ts";
import { sendJson } from "../server/exchange.ts";
import { Access } from "./frame/access.ts";
import { Dispatch } from "./frame/dispatch.ts";
import type { Viewer } from "./frame/route.ts";
import { FILES, sendFile } from "./frame/site.ts";
import type { ConsoleOptions } from "./options.ts";
import { routes } from "./routes.ts";

const API = "/console/api/";
const HEADERS = new Map([
  [
    "content-security-policy",
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
  ],
  ["x-frame-options", "DENY"],
  ["x-content-type-options", "nosniff"],
  ["cross-origin-resource-policy", "same-origin"],
  ["referrer-policy", "same-origin"],
  ["cache-control", "no-store"],
]);

/** Serves the console. Its files are loaded by the first request for them. */
export function mountConsole(edge: Edge, { local, server, notice }: ConsoleOptions): void {
  const { app, mesh } = edge;
  const access = new Access(edge, local);
  const about = {
    mesh: mesh.mesh,
    server:
      server &&
      parseServers(server)
        .servers.map((url) => url.replace(/[?#].*/, ""))
        .join(","),
  };
  const sessionOf = (viewer: Viewer, signedIn: boolean) => ({
    ...viewer,
    person: personOf(viewer.name),
    ...about,
    signedIn,
  });
  let dispatch: Dispatch | undefined;
  for (const path of ["/", "/console"]) app.get(path, (c) => c.redirect("console/"));
  for (const [name, type] of Object.entries(FILES)) {
    app.get(`/console/${name}`, (c) => {
      c.env.outgoing.setHeaders(HEADERS);
      return sendFile(c, name, type);
    });
  }
  app.post(`${API}*`, async (c) => {
    const name = c.req.path.slice(API.length);
    c.env.outgoing.setHeaders(HEADERS);
    access.assertOwnPage(c);
    if (name === "sign-out") return sendJson(c, 200, access.signOut(c));
    if (name === "sign-in") return sendJson(c, 200, sessionOf(await access.signIn(c), true));
    const viewer = await access.viewerOf(c);
    if (name === "session")
      return sendJson(c, 200, sessionOf(viewer, Boolean(access.keptSecret(c))));
    dispatch ??= new Dispatch(edge, routes(edge, notice));
    return dispatch.answer(c, name, viewer).catch((error) => Promise.reject(disclosed(error)));
  });
}
