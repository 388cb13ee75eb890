import { hash } from "node:crypto";
import { BatchQueue, backoffMs, isMeshError, sleep } from "@plexus/core";
import type { Bucket } from "@plexus/mesh";
import { Disclosed } from "../base/errors.ts";
import { decrypt, encrypt } from "../base/cipher.ts";
import type { Facade } from "../facade/facade.ts";
import { BUCKET } from "./options.ts";
import type { Webhook } from "./webhook.ts";

type Change = (webhooks: readonly Webhook[]) => readonly Webhook[];
type Waiting = PromiseWithResolvers<void> & { readonly change: Change };

const MAX_CONFLICTS = 30;

/**
 * Stores each caller's webhooks as one value, so that the caller's limit holds across gateways, and the bucket, which never forgets a key,
 * does not grow with each task. Values are encrypted, because they hold the receivers' credentials and the identity under which the gateway
 * reads.
 */
export class WebhookStore {
  readonly #bucket: Bucket;
  readonly #key: Buffer;
  /** A key prefix derived from the secret, so that a gateway with another secret overwrites nothing. */
  readonly #prefix: string;
  readonly #queues = new Map<string, BatchQueue<Waiting>>();

  static async open({ mesh, secrets }: Facade, name: string): Promise<WebhookStore> {
    return new WebhookStore(mesh.bucket(name, BUCKET), await secrets.key(`webhooks ${name}`));
  }

  constructor(bucket: Bucket, key: Buffer) {
    this.#bucket = bucket;
    this.#key = key;
    this.#prefix = hash("sha256", key).slice(0, 8);
  }

  async read(owner: string): Promise<readonly Webhook[]> {
    return this.#decrypt(owner, (await this.#bucket.get(this.#prefix + owner))?.value);
  }

  /** Reports all stored webhooks, then each change. `webhooks` is undefined if this gateway's secret cannot decrypt them. */
  watch(
    listener: (owner: string, webhooks: readonly Webhook[] | undefined) => void,
  ): Promise<() => void> {
    return this.#bucket.watch(({ key, value }) => {
      const owner = key.slice(this.#prefix.length);
      let webhooks;
      try {
        if (key.startsWith(this.#prefix)) webhooks = this.#decrypt(owner, value);
        else if (value === undefined) return;
      } catch {
        // reported to the listener as undefined
      }
      listener(owner, webhooks);
    });
  }

  /** Updates a caller's webhooks. `change` runs again after a write conflict. Queued changes are batched into one write. */
  update(owner: string, change: Change): Promise<void> {
    const mine = { ...Promise.withResolvers<void>(), change };
    const write = (waiting: Waiting[]) => this.#writeAll(owner, waiting);
    const onIdle = () => this.#queues.delete(owner);
    this.#queues.getOrInsertComputed(owner, () => new BatchQueue(write, { onIdle })).add(mine);
    return mine.promise;
  }

  async #writeAll(owner: string, waiting: Waiting[]): Promise<void> {
    const batch = new Set(waiting.splice(0));
    try {
      await this.#write(owner, batch);
      for (const one of batch) one.resolve();
    } catch (error) {
      for (const one of batch) one.reject(error);
    }
  }

  async #write(owner: string, batch: Set<Waiting>): Promise<void> {
    const key = this.#prefix + owner;
    for (let attempt = 1; attempt <= MAX_CONFLICTS; attempt++) {
      const { value, revision = 0 } = (await this.#bucket.get(key)) ?? {};
      const before = this.#decrypt(owner, value);
      let webhooks = before;
      for (const one of batch) {
        try {
          webhooks = one.change(webhooks);
        } catch (error) {
          batch.delete(one);
          one.reject(error);
        }
      }
      if (webhooks === before) return;
      try {
        await this.#bucket.put(key, this.#encrypt(owner, webhooks), { revision });
        return;
      } catch (error) {
        if (!isMeshError(error, "CONFLICT")) throw error;
        await sleep(backoffMs({ firstMs: 2, maxMs: 100 }, attempt, Math.random));
      }
    }
    throw new Disclosed("OVERLOADED", "Your webhooks are changing too fast. Try again.");
  }

  #encrypt(owner: string, webhooks: readonly Webhook[]): Buffer | undefined {
    return webhooks.length === 0 ? undefined : encrypt(this.#key, owner, webhooks);
  }

  #decrypt(owner: string, value: unknown): readonly Webhook[] {
    return value === undefined ? [] : (decrypt(this.#key, owner, value as Uint8Array) as Webhook[]);
  }
}
