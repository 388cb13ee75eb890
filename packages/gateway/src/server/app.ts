import { quote } from "@plexus/core";
import type { Logger } from "@plexus/mesh";
import { Hono } from "hono";
import { Refusal, logged } from "../base/errors.ts";
import type { App } from "./edge.ts";
import { SENT, writeError } from "./exchange.ts";

const METHODS = ["GET", "POST", "PUT", "DELETE"];

/** Creates a router that answers unknown paths and thrown errors with JSON. */
export function createApp(log: Logger): App {
  const app: App = new Hono();
  app.notFound(({ req: { path, method }, env }) => {
    const allow = METHODS.filter(
      (one) =>
        one !== method &&
        app.router.match(one, path)[0].some(([[, route]]) => route.method === one),
    ).join(", ");
    writeError(
      env.outgoing,
      allow === ""
        ? new Refusal(
            404,
            "INVALID_INPUT",
            `Nothing is at ${quote(path)}. GET /openapi.json describes this gateway.`,
          )
        : new Refusal(405, "INVALID_INPUT", `${quote(path)} takes ${allow}, not ${method}.`, {
            allow,
          }),
    );
    return SENT;
  });
  app.onError((err, c) => {
    writeError(c.env.outgoing, logged(err, log));
    return SENT;
  });
  return app;
}
