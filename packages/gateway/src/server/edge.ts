import type { HttpBindings } from "@hono/node-server";
import type { Context, Hono } from "hono";
import type { Caller } from "../facade/caller.ts";
import type { Facade } from "../facade/facade.ts";
import type { Identity } from "../facade/pass.ts";

export type App = Hono<{ Bindings: HttpBindings }>;
/** One request. Its Host and Origin are checked, and its body has arrived. */
export type Exchange = Context<{ Bindings: HttpBindings }>;

/** What a caller shows. */
export interface Proof {
  /** The header `Authorization`. */
  readonly authorization?: string | undefined;
  /** The header `X-API-Key`. */
  readonly apiKey?: string | undefined;
  /** The common name of a client certificate that TLS has verified. */
  readonly certificate?: string | undefined;
  /** What it asks for. Default `/`. */
  readonly path?: string | undefined;
  /** Its address, for the audit trail. */
  readonly from?: string | undefined;
}

/** A further way to prove who calls. Undefined: the request does not use it. */
export type Recognizer = (c: Exchange) => Promise<Identity | undefined> | undefined;

/** What a protocol is mounted on. */
export interface Edge extends Facade {
  /** A route is public unless it asks for {@link caller}. What it throws is answered as `{ error }`. */
  readonly app: App;
  /** Where callers reach the gateway, without a slash at the end. */
  readonly url: string;
  /** Fires when closing begins: streams without an end of their own must end then. */
  readonly closing: AbortSignal;
  /** Who sends a request. Throws or rejects with a `Refusal`. */
  caller(c: Exchange): Caller | Promise<Caller>;
  /** {@link caller} for what does not come through {@link app}. */
  authenticate(proof: Proof): Caller | Promise<Caller>;
  /** It is asked before the gateway's own ways. */
  recognize(recognizer: Recognizer): void;
  /** Runs when the requests have drained, the last one first. */
  onClose(close: () => unknown): void;
}
