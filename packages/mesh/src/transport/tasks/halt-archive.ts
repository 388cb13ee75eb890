import { isNoStream } from "../jetstream/error.ts";
import type { JetStream } from "../jetstream/jetstream.ts";
import type { Link } from "../connection/link.ts";
import { Streams } from "../streams/streams.ts";
import { queueConfig } from "./task-streams.ts";
import { createSubjects } from "@plexus/core";

/** The copy of the halt record in one on-disk stream. */
export interface ArchivedHalts {
  readonly stream: string;
  readonly subject: string;
  /** The revision of the halt record's on-disk copy, or 0 if none was ever written to this stream. */
  readonly revision: number;
  readonly value: Uint8Array;
}

const API_TIMEOUT_MS = 5_000;
const NOTHING = new Uint8Array(0);

/**
 * Keeps a copy of the halt record on disk in the lease or task stream, because an account may not allow another stream. The record's
 * subject cannot collide with any lease or task.
 */
export class HaltArchive {
  readonly #link: Link;
  readonly #mesh: string;
  readonly #js: JetStream;
  readonly #tasks: string;

  constructor(link: Link, js: JetStream, mesh: string) {
    this.#link = link;
    this.#mesh = mesh;
    this.#js = js;
    this.#tasks = queueConfig(createSubjects(mesh)).name;
  }

  /**
   * Reads the halt record's copies from the lease and task streams, if those exist. Throws `NOT_CONNECTED`, `TIMEOUT` or `UNAUTHORIZED`.
   */
  async read(): Promise<ArchivedHalts[]> {
    const found = await Promise.all([
      this.#last(`KV_${this.#mesh}-leases`, `$KV.${this.#mesh}-leases.halts`),
      // With roles, the lease bucket is always provisioned, and the right to halt does not include reading tasks.
      this.#link.refusals.role ? undefined : this.#last(this.#tasks, `${this.#mesh}.task.halts`),
    ]);
    return found.filter((one) => one !== undefined);
  }

  /** Creates the task stream, for a mesh that has stored nothing yet. */
  async make(): Promise<void> {
    await new Streams(this.#link, API_TIMEOUT_MS, 0).make(queueConfig(createSubjects(this.#mesh)));
  }

  /** Replaces a copy that {@link read} returned. Throws `CONFLICT` if another process has written first. */
  async replace({ stream, subject, revision }: ArchivedHalts, value: Uint8Array): Promise<void> {
    const ofTasks = stream === this.#tasks;
    const target = ofTasks ? subject : this.#link.toBucket(subject);
    const options = { expect: { sequence: revision }, timeoutMs: API_TIMEOUT_MS };
    await this.#js.publish(target, value, options);
    if (!ofTasks || revision === 0) return;
    await this.#js.purge(stream, subject, revision).catch(() => undefined); // on failure, the next replacement removes the old copies
  }

  async #last(stream: string, subject: string): Promise<ArchivedHalts | undefined> {
    try {
      const found = await this.#js.last(stream, subject, API_TIMEOUT_MS);
      return { stream, subject, revision: found?.sequence ?? 0, value: found?.data ?? NOTHING };
    } catch (error) {
      if (isNoStream(error)) return undefined;
      throw error;
    }
  }
}
