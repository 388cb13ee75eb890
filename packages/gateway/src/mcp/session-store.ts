import { randomBytes, randomInt } from "node:crypto";
import { ignoring, isMeshError } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { Disclosed, Refusal } from "../base/errors.ts";
import type { McpSettings } from "./options.ts";
import { SESSIONS } from "./shared.ts";

/** A stored MCP session: everything that a gateway needs to serve a client that has initialized at another gateway. */
export interface Session {
  /** The session id, `<slot>.<random>`. Each caller has a fixed number of slots. */
  readonly id: string;
  readonly owner: string;
  /** The name of the set of agents (in the `views` option) for which the session was opened, or an empty string. */
  readonly view: string;
  /** The parameters of the session's `initialize` request, as JSON. */
  readonly opening: string;
  readonly level?: string;
  readonly uris: readonly string[];
  readonly usedAt: number;
}

const PLACES_TRIED = 8;
const ATTEMPTS = 128;

export function noSession(): Refusal {
  return new Refusal(
    404,
    "INVALID_INPUT",
    "You have no such session, or it has ended. Send initialize to begin another.",
  );
}

/** Sessions in the broker's memory, under keys that begin with their caller. */
export class SessionStore {
  readonly #mesh: Mesh;
  readonly #limits: McpSettings["sessions"];

  constructor(mesh: Mesh, limits: McpSettings["sessions"]) {
    this.#mesh = mesh;
    this.#limits = limits;
  }

  /** Creates a session in a free slot, or else evicts the least recently used of a few sessions. */
  create(
    fields: Pick<Session, "owner" | "view" | "opening">,
  ): Promise<{ session: Session; ousted: Session | undefined }> {
    const { perCaller } = this.#limits;
    return untilWritten(async () => {
      const first = randomInt(perCaller);
      const tried = [];
      for (let step = 0; step < Math.min(perCaller, PLACES_TRIED); step++) {
        const id = `${(first + step) % perCaller}.${randomBytes(16).toString("hex")}`;
        const found = await this.#at(fields.owner, id);
        tried.push({ id, ...found });
        if (!found.there) break;
      }
      const { id, there, revision } = tried.toSorted(
        (a, b) => (a.there?.usedAt ?? 0) - (b.there?.usedAt ?? 0),
      )[0]!;
      return {
        session: await this.#write({ ...fields, id, uris: [], usedAt: 0 }, revision),
        ousted: there,
      };
    });
  }

  /** Reads a session. Rejects with 404 if it does not exist, as do `update` and `remove`. */
  async read(owner: string, id: string): Promise<{ session: Session; revision: number }> {
    if (!/^\d{1,6}\.[\da-f]{32}$/.test(id)) throw noSession();
    const { there, revision } = await this.#at(owner, id);
    if (there?.id !== id || Date.now() - there.usedAt > this.#limits.idle) throw noSession();
    return { session: there, revision };
  }

  /** Updates the session's time of last use, unless another write has already done so. */
  async touch(session: Session, revision: number): Promise<void> {
    await this.#write(session, revision).catch(ignoring("CONFLICT"));
  }

  update({ owner, id }: Session, change: (now: Session) => Partial<Session>): Promise<Session> {
    return untilWritten(async () => {
      const { session, revision } = await this.read(owner, id);
      return this.#write({ ...session, ...change(session) }, revision);
    });
  }

  remove({ owner, id }: Session): Promise<unknown> {
    return untilWritten(async () => {
      const { revision } = await this.read(owner, id);
      return this.#bucket.put(keyOf(owner, id), undefined, { revision });
    });
  }

  get #bucket() {
    const { bucket, ...options } = SESSIONS;
    return this.#mesh.bucket(bucket, options);
  }

  async #at(owner: string, id: string) {
    const found = await this.#bucket.get(keyOf(owner, id));
    return { there: found?.value as Session | undefined, revision: found?.revision ?? 0 };
  }

  async #write(fields: Session, revision: number): Promise<Session> {
    const session = { ...fields, usedAt: Date.now() };
    await this.#bucket.put(keyOf(session.owner, session.id), session, {
      revision,
      ttl: Math.max(1_000, this.#limits.idle),
    });
    return session;
  }
}

function keyOf(owner: string, id: string): string {
  return `${owner}-${Number.parseInt(id)}`;
}

async function untilWritten<T>(write: () => Promise<T>): Promise<T> {
  for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
    try {
      return await write();
    } catch (error) {
      if (!isMeshError(error, "CONFLICT")) throw error;
    }
  }
  throw new Disclosed("OVERLOADED", "Too many requests change your sessions at once. Try again.");
}
