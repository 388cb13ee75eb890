import {
  fingerprint,
  writeName,
  type EffectRecord,
  type ResultRecords,
  type Cipher,
} from "@plexus/core";
import type { Deadline } from "../../runtime/deadline.ts";
import { decodeState, encodeState, type StoredState } from "../../transport/stores/state-record.ts";
import type { Attempt, Change, StateWriter } from "./writer.ts";

/** A conditional write that is about to be sent. `record` is encrypted if the state is secret. */
interface Intent {
  readonly record: unknown;
  readonly expected: number;
}

/** Identifies an update within its work. */
interface UpdateId {
  readonly state: string;
  readonly key: string;
  readonly id: string;
}

/** True if these records show that an update has taken effect. */
export function wasUpdated(records: readonly EffectRecord[], update: UpdateId): boolean {
  const prefix = writeName({ kind: "update", id: fingerprint(update) });
  const isRevision = (name: string) => name.startsWith(prefix) && name.endsWith("-revision");
  return records.some((one) => isRevision(one.name) && one.value() !== 0);
}

const CLEAR: Cipher = { encrypt: (bytes) => bytes, decrypt: (bytes) => bytes as Uint8Array };

/**
 * An update with an id, which takes effect once even if its process dies. Each try has two records
 * in the running work: the write, before it is sent, and then its revision, or 0 after a conflict.
 * Any execution may send a recorded write again, because at most one copy meets its condition.
 * The key's record names each writer's last write, so the writer must keep its turn at the key
 * until the revision is recorded.
 */
export class RecordedUpdate {
  readonly #writer: StateWriter;
  readonly #records: ResultRecords;
  readonly #cipher: Cipher;
  readonly #key: string;
  readonly #id: string;
  #tries = 0;

  constructor(writer: StateWriter, records: ResultRecords, update: UpdateId, cipher = CLEAR) {
    this.#writer = writer;
    this.#records = records;
    this.#cipher = cipher;
    this.#key = update.key;
    this.#id = fingerprint(update);
  }

  /** Ends the tries of earlier executions. Resolves with the write of the one that has succeeded. */
  async resume(deadline: Deadline): Promise<StoredState | undefined> {
    const earlier = await this.#records.earlier();
    for (let intent; (intent = this.#find(earlier, "write"));) {
      const revision = this.#find(earlier, "revision") as number | undefined;
      const stored = await this.#send(intent as Intent, deadline, revision);
      if (stored) return stored;
    }
    return undefined;
  }

  /** Like {@link StateWriter.put}. If another execution has recorded this try, sends its write. */
  async put(
    key: string,
    base: StoredState | undefined,
    change: Change,
    deadline: Deadline,
  ): Promise<Attempt> {
    const record = this.#cipher.encrypt(encodeState(this.#writer.recordOf(key, base, change)));
    const own: Intent = { record, expected: base?.revision ?? 0 };
    deadline.isInDoubt = true;
    const intent = await this.#records.keepFirst(this.#name("write"), own);
    const stored = await this.#send(intent as Intent, deadline);
    if (stored) return { kind: "stored", stored };
    return { kind: "conflict", found: await this.#writer.read(this.#key, deadline) };
  }

  async #send(intent: Intent, deadline: Deadline, known?: number) {
    const record = decodeState(this.#cipher.decrypt(intent.record));
    const write = async (): Promise<unknown> => {
      let attempt: Attempt;
      try {
        attempt = await this.#writer.resend(record, intent.expected, deadline);
      } catch (error) {
        // An execution that runs beside this one may have recorded the revision and written again.
        const revision = this.#find((await this.#records.reread?.()) ?? [], "revision");
        if (revision === undefined) throw error;
        return revision;
      }
      const revision = attempt.kind === "stored" ? attempt.stored.revision : 0;
      return this.#records.keepFirst(this.#name("revision"), revision);
    };
    const revision = known ?? ((await write()) as number);
    this.#tries++;
    return revision === 0 ? undefined : { record, revision, storedAt: Date.now() };
  }

  #find(records: readonly EffectRecord[], part: "write" | "revision"): unknown {
    const wanted = this.#name(part);
    return records.find(({ name }) => name === wanted)?.value();
  }

  #name(part: "write" | "revision"): string {
    return writeName({ kind: "update", id: `${this.#id}-${this.#tries}-${part}` });
  }
}
