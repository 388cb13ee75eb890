import { MeshError, quote, raceSignal, toJson, withoutFiles } from "@plexus/core";
import { plainAddress } from "../../base/addresses.ts";
import { Refusal, disclosed, publicError } from "../../base/errors.ts";
import type { Exchange } from "../../server/edge.ts";
import { EventStream, frame } from "../../server/event-stream.ts";
import { SENT, readJson, sendJson, signalOf } from "../../server/exchange.ts";
import type { Backend, Route, Viewer } from "./route.ts";
import { SharedReads } from "./shared-reads.ts";

const READ_MS = 30_000;
/** A watch ends after this long, so that the next request checks the viewer's key or token again. */
const WATCH_MS = 60_000;

/** Runs the route that a request names. */
export class Dispatch {
  readonly #backend: Backend;
  readonly #routes: ReadonlyMap<string, Route>;
  readonly #reads = new SharedReads();

  constructor(backend: Backend, routes: Readonly<Record<string, Route>>) {
    this.#backend = backend;
    this.#routes = new Map(Object.entries(routes));
  }

  async answer(c: Exchange, name: string, viewer: Viewer): Promise<Response> {
    const route = this.#routes.get(name);
    if (!route)
      throw new Refusal(
        404,
        "INVALID_INPUT",
        `The console has no ${quote(name)}. Reload the page.`,
      );
    const given = readJson(c) ?? {};
    const parsed = route.input.safeParse(given);
    if (!parsed.success) {
      const { path, message } = parsed.error.issues[0]!;
      throw new MeshError("INVALID_INPUT", `${path.join(".") || "input"}: ${message}.`);
    }
    const input = parsed.data as never;
    if (route.kind === "watch") return this.#watch(c, route, input, viewer);
    if (route.kind !== "read") return this.#act(c, name, route, input, viewer);
    const answer = this.#reads.get(
      name + JSON.stringify(given),
      (abandoned) => this.#read(route, input, viewer, abandoned),
      signalOf(c),
    );
    return sendJson(c, 200, await answer);
  }

  async #read(
    route: Route,
    input: never,
    viewer: Viewer,
    abandoned: AbortSignal,
  ): Promise<unknown> {
    const { closing, mesh } = this.#backend;
    if (!mesh.connected) throw new MeshError("NOT_CONNECTED", "The broker is away.");
    const late = new AbortController();
    const timer = setTimeout(
      () => late.abort(new MeshError("TIMEOUT", "The mesh has not answered in time.")),
      READ_MS,
    );
    const signal = AbortSignal.any([closing, late.signal, abandoned]);
    try {
      const json = toJson(
        await raceSignal(Promise.resolve(route.run(input, { viewer, signal })), signal),
      );
      return route.whole ? json : withoutFiles(json);
    } finally {
      clearTimeout(timer);
    }
  }

  async #watch(c: Exchange, route: Route, input: never, viewer: Viewer): Promise<Response> {
    const late = new AbortController();
    const signal = AbortSignal.any([this.#backend.closing, signalOf(c), late.signal]);
    const pieces = route.run(input, { viewer, signal }) as AsyncIterable<unknown>;
    async function* frames(): AsyncGenerator<string> {
      try {
        for await (const piece of pieces) yield frame(JSON.stringify(withoutFiles(toJson(piece))));
      } catch (error) {
        if (!signal.aborted) throw disclosed(error);
      }
    }
    const timer = setTimeout(() => late.abort(), WATCH_MS);
    const stream = new EventStream(c);
    stream.begin();
    await stream.pour(frames()).finally(() => clearTimeout(timer));
    return SENT;
  }

  async #act(c: Exchange, name: string, route: Route, input: never, viewer: Viewer) {
    const { closing, mesh } = this.#backend;
    const entry = {
      action: `console.${name.replaceAll("/", ".")}`,
      target: route.target!(input).slice(0, 200) || mesh.mesh,
      actor: viewer.actor,
      from: plainAddress(c.env.incoming.socket.remoteAddress),
    };
    if (!viewer.canWrite) {
      mesh.audit.record({ ...entry, outcome: "refused" });
      const text = "You may only read. Changes need a key or token with the scope console:write.";
      throw new Refusal(403, "UNAUTHORIZED", text);
    }
    const signal = AbortSignal.any([closing, signalOf(c)]);
    try {
      const result = await route.run(input, { viewer, signal });
      mesh.audit.record(entry);
      if (route.kind === "write") return sendJson(c, 200, toJson(result));
      await new EventStream(c).pour(framesOf(result as AsyncIterable<unknown>));
      return SENT;
    } catch (error) {
      mesh.audit.record({
        ...entry,
        outcome: "failed",
        details: { code: publicError(error).code },
      });
      throw error;
    } finally {
      this.#reads.clear();
    }
  }
}

async function* framesOf(pieces: AsyncIterable<unknown>): AsyncGenerator<string> {
  try {
    for await (const piece of pieces) yield frame(JSON.stringify(toJson(piece) ?? null));
  } catch (error) {
    throw disclosed(error);
  }
}
