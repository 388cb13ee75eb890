import { onAbort, raceSignal } from "@plexus/core";
import { EXPIRED, type RequestLifetime } from "./request-lifetime.ts";
import type { ChatFrames } from "./routes.ts";

/** Interval in ms between keep-alive comments. Proxies close connections that are silent for long. */
const KEEP_ALIVE_MS = 15_000;

/**
 * Turns frames into a response body, which ends when the request ends. Frames are read only as fast as the client reads. Rejects if the
 * source throws before its first frame.
 * @param failed builds the last frame from a later error
 */
export async function bodyOf(
  { frames, interrupted }: ChatFrames,
  failed: (error: unknown) => string,
  life: RequestLifetime,
): Promise<ReadableStream<Uint8Array>> {
  const { signal } = life;
  const source = frames[Symbol.asyncIterator]();
  let timer: NodeJS.Timeout | undefined;
  onAbort(signal, () => {
    clearInterval(timer);
    source.return?.().catch(() => undefined);
  });
  const first = await raceSignal(source.next(), signal);
  let isOpen = true;
  const close = (out: ReadableStreamDefaultController<Uint8Array>, last?: string): void => {
    if (!isOpen) return;
    isOpen = false;
    if (last !== undefined) out.enqueue(Buffer.from(last));
    out.close();
    life.end();
  };
  return new ReadableStream<Uint8Array>({
    start(out) {
      out.enqueue(Buffer.from(first.done ? ":\n\n" : first.value));
      onAbort(signal, () =>
        close(out, signal.reason === EXPIRED ? interrupted : failed(signal.reason)),
      );
    },
    async pull(out) {
      const keepAlive = () => out.desiredSize! > 0 && out.enqueue(Buffer.from(":\n\n"));
      timer = setInterval(keepAlive, KEEP_ALIVE_MS).unref();
      try {
        const { done, value } = await source.next();
        if (done) close(out);
        else if (isOpen) out.enqueue(Buffer.from(value));
      } catch (error) {
        if (isOpen) close(out, failed(error));
      } finally {
        clearInterval(timer);
      }
    },
    cancel() {
      isOpen = false;
      life.end();
    },
  });
}
