import { Refusal } from "../base/errors.ts";
import type { Caller } from "../facade/caller.ts";
import { LOCAL, type Facade } from "../facade/facade.ts";
import type { Exchange, Proof, Recognizer } from "../server/edge.ts";
import { hashOf } from "./api-key.ts";

/** Finds out who calls. */
export class Callers {
  readonly recognizers: Recognizer[] = [];
  readonly #facade: Facade;
  readonly #local: Caller | undefined;
  readonly #keys = new Map<string, Caller>();

  constructor(facade: Facade) {
    const { callers } = facade.settings;
    this.#facade = facade;
    this.#local = callers ? undefined : facade.callerFor(LOCAL);
    for (const { name, hash, ...rights } of callers?.keys ?? []) {
      this.#keys.set(hash, facade.callerFor({ ...rights, principal: `key:${name}` }));
    }
  }

  async of(c: Exchange): Promise<Caller> {
    for (const recognize of this.recognizers) {
      const identity = await recognize(c);
      if (identity) return this.#facade.callerFor(identity);
    }
    return this.authenticate({
      authorization: c.req.header("authorization"),
      apiKey: c.req.header("x-api-key"),
    });
  }

  authenticate({ authorization = "", apiKey }: Proof): Caller {
    const caller =
      this.#local ?? this.#keys.get(hashOf(apiKey ?? authorization.replace(/^bearer +/i, "")));
    if (caller) return caller;
    throw new Refusal(401, "UNAUTHORIZED", 'Send "Authorization: Bearer <key>".', {
      "www-authenticate": "Bearer",
    });
  }
}
