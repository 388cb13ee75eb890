import { decodeCopy, encodePayload, lasting, type Work } from "@plexus/core";
import type { SendOnce } from "../../runtime/send-once.ts";
import { canceledCall } from "./errors.ts";
import { checkOutput, type Route } from "./route.ts";
import { StreamCall, checkChunk, type MeshStream, type StreamOptions } from "./stream-call.ts";
import { sendOfCall } from "./unary-call.ts";

/** The record of a longer stream has none of its chunks. */
const MAX_BYTES = 4 * 1024 * 1024;

interface Recorded {
  readonly chunks: Uint8Array[];
  /** Absent if the reader has left the stream, or if the stream was too long. */
  readonly result?: Uint8Array | undefined;
}

/**
 * Opens a stream, or replays what an earlier execution has got of it. An execution that wants more
 * than that is refused, as after a call without an answer.
 */
export function recordedStream(
  work: Work,
  once: SendOnce,
  route: Route,
  input: unknown,
  options: StreamOptions,
): MeshStream<unknown, unknown> {
  const opened = Promise.withResolvers<StreamCall>();
  const send = sendOfCall(route, input);
  let isLeft = false;
  let refuse: (() => Promise<never>) | undefined;
  const recorded = once<Recorded>({
    ...send,
    name: `stream ${route.agent}.${route.name}`,
    isPartial: (record) => record.result === undefined,
    replayed: (_id, _value, given) => void (refuse = given),
    async send(_, value) {
      const chunks: Uint8Array[] = [];
      let bytes = 0;
      const call = new StreamCall(work, route, value, options, (arrived) => {
        if (bytes <= MAX_BYTES) chunks.push(lasting(encodePayload(arrived)));
        bytes += chunks.at(-1)!.length;
      });
      call.start(options.signal);
      opened.resolve(call);
      let last: Uint8Array | undefined;
      try {
        await call.result;
        last = chunks.pop();
      } catch (error) {
        if (!isLeft || !send.mayHaveActed(error)) throw error;
      }
      return bytes > MAX_BYTES ? { chunks: [] } : { chunks, result: last };
    },
  });
  async function* replay(record: Recorded) {
    for (const [at, one] of record.chunks.entries()) yield checkChunk(route, decodeCopy(one), at);
    if (record.result === undefined) await refuse!();
  }
  const source = Promise.race([opened.promise, recorded]);
  const reader = source.then((one) => (one instanceof StreamCall ? one : replay(one)));
  reader.catch(() => undefined); // the stream may never be read
  async function resultOf(one: StreamCall | Recorded): Promise<unknown> {
    if (one instanceof StreamCall) return one.result;
    if (one.result) return checkOutput(route, decodeCopy(one.result));
    if (isLeft) throw canceledCall(route, new Error("the reader stopped"));
    return refuse!();
  }
  async function close(): Promise<void> {
    isLeft = true;
    await reader.then<unknown>((one) => one.return()).catch(() => undefined);
  }
  let result: Promise<unknown> | undefined;
  const stream: MeshStream<unknown, unknown> = {
    get result() {
      result ??= source.then(resultOf);
      result.catch(() => undefined); // the reader may await only the chunks
      return result;
    },
    next: async () => (await reader).next(),
    return: () => close().then(() => ({ done: true, value: undefined })),
    [Symbol.asyncDispose]: close,
    [Symbol.asyncIterator]: () => stream,
  };
  return stream;
}
