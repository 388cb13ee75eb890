import { hash } from "node:crypto";
import { z } from "zod";
import { unlessConflict } from "../../base/expected-errors.ts";
import type { StoredBucket } from "../../data/state/bucket.ts";
import { valueIn } from "./stored-value.ts";

/** The digests of revoked ids and subjects, oldest first, each with its time in ms since the epoch. */
const Page = z.array(z.tuple([z.string(), z.number()]));

/** The most revocations under each of the 256 bucket keys, so about 65,000 revocations are kept in all. */
const PER_PAGE = 256;

/**
 * The latest revocations, for work that outlives its session's record. They are stored under a fixed number of keys in the sessions'
 * bucket, where already issued credentials may write.
 */
export class Revocations {
  readonly #bucket: StoredBucket;

  constructor(bucket: StoredBucket) {
    this.#bucket = bucket;
  }

  async note(name: string): Promise<void> {
    for (;;) {
      const { key, digest, page, revision } = await this.#read(name);
      const next = [...page.filter(([other]) => other !== digest), [digest, Date.now()]];
      if (await unlessConflict(this.#bucket.put(key, next.slice(-PER_PAGE), { revision }))) return;
    }
  }

  /** Returns when a session id or a token subject was last revoked, in ms since the epoch, or undefined if that is not recorded. */
  async timeOf(name: string): Promise<number | undefined> {
    const { digest, page } = await this.#read(name);
    return page.find(([other]) => other === digest)?.[1];
  }

  async #read(name: string) {
    const digest = hash("sha256", name).slice(0, 24);
    const key = `revoked-${digest.slice(0, 2)}`;
    const found = await this.#bucket.stream.read(key);
    const page = (found && valueIn(Page, found.value)) ?? [];
    return { key, digest, page, revision: found?.revision ?? 0 };
  }
}
