import { BoundedMap } from "@plexus/core";
import type { Mesh, Subscription } from "@plexus/mesh";
import type { z } from "zod";
import type { McpSettings } from "./options.ts";
import type { Peer } from "./service.ts";
import { SessionStore, noSession, type Session } from "./session-store.ts";
import { SessionEvents } from "./shared.ts";

type SessionEvent = Omit<z.output<typeof SessionEvents.schema>, "from" | "session">;
/**
 * Receives the events of an MCP session.
 * @param here true if the event originated at this gateway, which waits for the listener
 */
type Listener = (event: SessionEvent, here: boolean) => void | Promise<void>;

/** A cached session is trusted only for this long, because invalidation messages can be lost. */
const FRESH_MS = 5_000;
const TOUCH_MS = 60_000;
const MAX_COPIES = 2_000;

/** The sessions of clients before 2026-07-28. No gateway owns one: each serves any of its requests. */
export class Sessions {
  readonly #mesh: Mesh;
  readonly #store: SessionStore;
  readonly #idleMs: number;
  readonly #copies = new BoundedMap<string, { readonly session: Session; readonly until: number }>(
    MAX_COPIES,
  );
  readonly #listeners = new Map<string, Set<Listener>>();
  readonly #self = crypto.randomUUID();
  #subscription: Promise<Subscription> | undefined;
  #changes = 0;

  constructor(mesh: Mesh, limits: McpSettings["sessions"]) {
    this.#mesh = mesh;
    this.#store = new SessionStore(mesh, limits);
    this.#idleMs = limits.idle;
  }

  async begin({ caller, view = "" }: Peer, opening: string): Promise<Session> {
    const { session, ousted } = await this.#store.create({ owner: caller.owner, view, opening });
    if (ousted) await this.tell(ousted, { kind: "ended" });
    return session;
  }

  /** Finds an MCP session. Rejects with 404 unless this caller opened it, at the URL of the same set of agents (`view`). */
  async find({ caller, view = "" }: Peer, id: string): Promise<Session> {
    const copy = this.#copies.get(id);
    const session =
      copy && copy.until > Date.now() ? copy.session : await this.#load(caller.owner, id);
    if (session.owner !== caller.owner || session.view !== view) throw noSession();
    return session;
  }

  async change(session: Session, change: (now: Session) => Partial<Session>): Promise<void> {
    await this.#store.update(session, change);
    await this.tell(session, { kind: "changed" });
  }

  async end(session: Session): Promise<void> {
    await this.#store.remove(session);
    await this.tell(session, { kind: "ended" });
  }

  /** Sends an event to the session's open requests at all gateways. */
  async tell({ id }: Session, event: SessionEvent): Promise<void> {
    await Promise.all([
      this.#onEvent(id, event, true),
      this.#mesh.publish(SessionEvents, { ...event, session: id, from: this.#self }),
    ]);
  }

  /** Listens to a session's events. Returns a function that stops listening. */
  listen({ id }: Session, listener: Listener): () => void {
    const listeners = this.#listeners.getOrInsert(id, new Set()).add(listener);
    return () => {
      if (listeners.delete(listener) && listeners.size === 0) this.#listeners.delete(id);
    };
  }

  async close(): Promise<void> {
    await (await this.#subscription)?.unsubscribe();
  }

  async #load(owner: string, id: string): Promise<Session> {
    await (this.#subscription ??= this.#subscribe());
    const changes = this.#changes;
    const { session, revision } = await this.#store.read(owner, id);
    if (Date.now() - session.usedAt > Math.min(TOUCH_MS, this.#idleMs / 4))
      await this.#store.touch(session, revision);
    if (changes !== this.#changes) return session; // do not cache a session that may have changed during the read
    this.#copies.set(id, { session, until: Date.now() + Math.min(FRESH_MS, this.#idleMs / 4) });
    return session;
  }

  #subscribe(): Promise<Subscription> {
    const subscription = this.#mesh.subscribe(SessionEvents, (event) => {
      if (event.from === this.#self) return;
      this.#onEvent(event.session, event, false).catch((err: unknown) =>
        this.#mesh.log.warn({ err }, "news of an MCP session was dropped"),
      );
    });
    subscription.catch(() => (this.#subscription = undefined));
    return subscription;
  }

  async #onEvent(id: string, event: SessionEvent, here: boolean): Promise<void> {
    if (event.kind === "changed" || event.kind === "ended") {
      this.#changes++;
      this.#copies.delete(id);
    }
    await Promise.all(
      Array.from(this.#listeners.get(id) ?? [], async (listener) => listener(event, here)),
    );
  }
}
