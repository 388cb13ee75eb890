import { setImmediate as nextTurn } from "node:timers/promises";
import { unlimitedFetch } from "@plexus/core";
import { awakeMs } from "../../base/countdown.ts";

/** After an event loop stall this long, a request may go out on a socket that the provider has closed meanwhile. */
const STALE_MS = 250;
/** A request on a closed socket fails within a round trip. */
const REFUSED_WITHIN_MS = 1_000;
const MAX_RESENDS = 3;
const CLOSED = new Set<unknown>(["UND_ERR_SOCKET", "ECONNRESET", "EPIPE"]);

/**
 * `fetch` without its built-in timeouts, because model calls end through their signal.
 *
 * If the provider closed a keep-alive socket while this process stalled, that is not its failure, and the request is resent.
 */
export const fetchWithoutTimeouts: typeof fetch = async (input, init) => {
  for (let resends = 0; ; resends++) {
    const unreadMs = await readSockets();
    const sentMs = awakeMs();
    try {
      return await unlimitedFetch(input, init);
    } catch (error) {
      const stale = unreadMs > STALE_MS && awakeMs() - sentMs < REFUSED_WITHIN_MS;
      if (!stale || resends === MAX_RESENDS || !isClosedSocket(error)) throw error;
    }
  }
};

/** Lets the event loop poll its sockets once, so that `fetch` drops the closed ones. Resolves with the age of that poll, in ms. */
async function readSockets(): Promise<number> {
  await nextTurn();
  const beforeMs = performance.now();
  await nextTurn();
  return performance.now() - beforeMs;
}

function isClosedSocket(error: unknown): boolean {
  const cause = error instanceof Error ? error.cause : undefined;
  return cause instanceof Error && "code" in cause && CLOSED.has(cause.code);
}
