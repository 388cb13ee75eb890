import { MeshError } from "@plexus/core";
import { ignoring } from "../base/expected-errors.ts";
import type { PersonalKey } from "../base/personal-key.ts";

/** How long a key lookup is retried while the broker does not answer. */
export interface KeyWaitOptions {
  /** The deadline in monotonic ms. Default: 30 s from now. */
  readonly untilMs?: number;
  /** Returns true when the caller no longer needs the key, which ends the retries. */
  readonly unneeded?: () => boolean;
}

/**
 * The encryption keys of forgettable contracts, addressed by `keyBucket()` and the escaped id. Every method rejects with `FORGOTTEN` if,
 * and only if, the broker has marked the id as forgotten.
 */
export interface PersonalKeys {
  /** Looks up an id's key. Resolves with undefined if the id has none yet. */
  find(bucket: string, token: string, patience?: KeyWaitOptions): Promise<PersonalKey | undefined>;
  /** Like {@link find}, but bypasses this process's cache, for an id that may have been deleted together with its key. */
  reread(
    bucket: string,
    token: string,
    patience?: KeyWaitOptions,
  ): Promise<PersonalKey | undefined>;
  /** The key for writing, which is created if it does not exist. */
  ensure(bucket: string, token: string, patience?: KeyWaitOptions): Promise<PersonalKey>;
  /** The key for reading. Rejects with `KEY_MISSING` if it does not exist. */
  getOrThrow(bucket: string, token: string, patience?: KeyWaitOptions): Promise<PersonalKey>;
  /** Calls `listener` for each id that is forgotten, once this process has used the bucket. Returns a function that removes it. */
  onForgotten(bucket: string, listener: (token: string) => void): () => void;
}

/** The `FORGOTTEN` error. It omits the id, because errors are logged and recorded. */
export function forgotten(): MeshError {
  return new MeshError(
    "FORGOTTEN",
    "This id is forgotten: what was stored about it cannot be read, and nothing is stored under it any more. Use a new id.",
  );
}

/** Awaits a read, and turns a `FORGOTTEN` error into undefined. */
export function unlessForgotten<T>(reading: Promise<T>): Promise<T | undefined> {
  return reading.catch(ignoring("FORGOTTEN"));
}
