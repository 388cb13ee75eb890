import { MeshError } from "@plexus/core";
import type { Headers } from "../connection/link.ts";
import { apiError } from "./error.ts";
import type { Waiting } from "./requests.ts";
import { direct, type StoredMessage } from "./stored-message.ts";

/** One replica's answer to a batched read. */
export interface Batch {
  readonly messages: StoredMessage[];
  /** True if the broker truncated the answer, so that more messages match. */
  readonly more: boolean;
  /** The number of matching messages after these, if the broker has told. */
  readonly left?: number;
  /** The last sequence that the replica had stored. Known only for `multi_last` with at least one message, otherwise 0. */
  readonly upTo: number;
}

export const NOT_FOUND = 404;
const END_OF_BATCH = 204;

/**
 * Collects the answers to a batched `DIRECT.GET`. Each answer names the sequence of the one before it, so a message that was lost
 * between two brokers fails the read with `TIMEOUT` instead of leaving a gap.
 * @param isStray true for an answer that belongs to another request
 */
export function collectBatch(
  name: string,
  isStray: (data: Uint8Array) => boolean,
  { resolve, reject }: PromiseWithResolvers<Batch>,
): Waiting {
  const messages: StoredMessage[] = [];
  let isWhole = true;
  const follow = (headers: Headers): void => {
    isWhole &&= Number(headers.last("Nats-Last-Sequence")) === (messages.at(-1)?.sequence ?? 0);
  };
  return {
    bytes: 0,
    part: (data, headers) => {
      if (headers === undefined) return isStray(data);
      if (headers.code !== 0) return false;
      follow(headers);
      messages.push(direct(data, headers));
      return true;
    },
    answer: (_data, headers) => {
      if (headers?.code === END_OF_BATCH) follow(headers);
      else if (headers?.code !== NOT_FOUND) return reject(apiError(name, ""));
      if (!isWhole) return reject(new MeshError("TIMEOUT", `${name}: part of the answer is lost.`));
      // After some messages, 404 means that the next one was removed while the broker was answering.
      if (headers.code === NOT_FOUND)
        return resolve({ messages, more: messages.length > 0, upTo: 0 });
      const left = Number(headers.last("Nats-Num-Pending"));
      resolve({ messages, more: left > 0, left, upTo: Number(headers.last("Nats-UpTo-Sequence")) });
    },
    fail: reject,
  };
}
