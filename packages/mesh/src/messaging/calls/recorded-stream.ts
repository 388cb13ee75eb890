import { decodeCopy, encodePayload, lasting } from "@plexus/core";
import type { SendOnce } from "../../runtime/send-once.ts";
import { checkOutput, type Route } from "./route.ts";
import { StreamCall, checkChunk, type MeshStream, type StreamOptions } from "./stream-call.ts";
import { sendOfCall } from "./unary-call.ts";

/** A longer stream is recorded like a call without an answer, so that it needs no more memory. */
const MAX_BYTES = 4 * 1024 * 1024;
const TOO_LONG = new Error("The stream is too long to be recorded.");

/** Opens a stream, or replays the chunks and the result that an earlier execution has got. */
export function recordedStream(
  once: SendOnce,
  route: Route,
  input: unknown,
  options: StreamOptions,
): MeshStream<unknown, unknown> {
  const opened = Promise.withResolvers<StreamCall>();
  const send = sendOfCall(route, input);
  const recorded = once({
    ...send,
    name: `stream ${route.agent}.${route.name}`,
    mayHaveActed: (error) => error === TOO_LONG || send.mayHaveActed(error),
    async send(_, value) {
      const parts: Uint8Array[] = [];
      let bytes = 0;
      const call = new StreamCall(route, value, options, (arrived) => {
        if (bytes <= MAX_BYTES) parts.push(lasting(encodePayload(arrived)));
        bytes += parts.at(-1)!.length;
      });
      call.start(options.signal);
      opened.resolve(call);
      await call.result;
      if (bytes > MAX_BYTES) throw TOO_LONG;
      return parts;
    },
  });
  const replay = (parts: Uint8Array[]) => {
    const result = checkOutput(route, decodeCopy(parts.pop()!));
    const chunks = parts.map((one, at) => checkChunk(route, decodeCopy(one), at));
    return Object.assign(chunks.values(), { result });
  };
  const source = Promise.race([opened.promise, recorded.then(replay)]);
  const result = source.then((one) => one.result);
  result.catch(() => undefined); // reading only the chunks must not leave an unhandled rejection
  const close = () => source.then((one) => one.return?.()).catch(() => undefined);
  const stream: MeshStream<unknown, unknown> = {
    result,
    next: async () => (await source).next(),
    return: () => close().then(() => ({ done: true, value: undefined })),
    [Symbol.asyncDispose]: async () => void (await close()),
    [Symbol.asyncIterator]: () => stream,
  };
  return stream;
}
