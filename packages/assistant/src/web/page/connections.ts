// Over HTTP/1.1, a browser opens at most six connections to a server for all its tabs together.
// If each tab kept its event stream open, the seventh could not even load.
import { sleep } from "./server.ts";

/** The Web Locks of an origin whose holders may keep a stream open. */
const LOCKS = ["plexus-chat-1", "plexus-chat-2", "plexus-chat-3"];
/** A tab without a lock ends its stream after this much silence, and then pauses. Both are in ms. */
const BRIEF = { silence: 1_000, pause: 4_000 };

/** The globals of a browser. Only HTTPS and localhost have `locks`. */
interface Tab {
  readonly document?: EventTarget & { readonly hidden: boolean };
  readonly navigator: {
    readonly locks?: {
      query(): Promise<object>;
      request<T>(name: string, options: object, use: (lock: unknown) => Promise<T>): Promise<T>;
    };
  };
}

/** Reads an event stream for as long as this tab may have a connection for it. A hidden tab gets none. */
export async function withConnection(
  read: (end?: AbortSignal, silenceMs?: number) => Promise<void>,
): Promise<void> {
  const { document, navigator } = globalThis as unknown as Tab;
  if (!document) return read();
  if (document.hidden) return;
  const end = new AbortController();
  document.addEventListener("visibilitychange", () => end.abort(), { signal: end.signal });
  const readIfHeld = async (lock: unknown) => {
    if (lock) await read(end.signal);
    return Boolean(lock);
  };
  try {
    // A frame that may store nothing is refused all use of the locks.
    const held = await navigator.locks?.query().catch(() => undefined);
    if (!held) return await read(end.signal);
    for (const name of LOCKS)
      if (await navigator.locks!.request(name, { ifAvailable: true }, readIfHeld)) return;
    await read(end.signal, BRIEF.silence);
    await sleep(BRIEF.pause);
  } finally {
    end.abort();
  }
}
