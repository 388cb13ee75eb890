import type { ServerResponse } from "node:http";
import { unescape } from "node:querystring";
import {
  MeshError,
  decodeRecorded,
  encodePayload,
  fingerprint,
  quote,
  readEffectId,
  readKey,
  type EffectKey,
} from "@plexus/core";
import { SendGroup, changedSend, type Cipher, type SendEntry } from "@plexus/mesh";
import type { Round } from "./round.ts";

/** The name of a model call's effect. With a key of the service, it is `model:<key>`. */
export const MODEL = "model";

const UNUSED =
  "a repeated handler has paid for a new model call, and has left a recorded one unused. If its " +
  "prompt changes by itself, as with the present time, name the call in the header Plexus-Key";

/** A request for a call that the host makes and records. */
export interface Wanted {
  readonly name: string;
  /** The request, without anything that differs between executions. */
  readonly content: unknown;
  /** The key that the service has chosen, if any. */
  readonly key: EffectKey | undefined;
  readonly response: ServerResponse;
  /** True for the call of a capability that is neither idempotent nor read-only. */
  readonly isUnsafe?: boolean;
  /** Set if the answer is confidential. */
  readonly cipher?: Cipher | undefined;
}

/** An effect that the service is running, with the keys of what is recorded inside it. */
export interface RunningEffect {
  readonly id: string;
  readonly idempotencyKey: string;
  readonly calls: EffectKey[];
}

/** Calls `then` if the client leaves before it has its response, and so may ask again. */
export function ifUnanswered(response: ServerResponse, then: () => void): void {
  if (response.destroyed) return then();
  response.once("close", () => response.writableEnded || then());
}

/** The error for a key that one round uses for two things. It names no id, which may be personal. */
export function usedTwice([name]: EffectKey): MeshError {
  const text = `The service has used the key ${quote(name)} twice. Add what tells the steps apart, such as an item's id. To try an effect again, first finish it with an error.`;
  return new MeshError("INVALID_CONTRACT", text, { retryable: false });
}

/** An encrypted answer has a key of its own, which tells it from one that is recorded in the clear. */
const encryptedKey = (key: EffectKey): EffectKey => [...key, "encrypted"];

/** Gives the calls of one round their keys, by which a later round finds their records. */
export class RecordedCalls {
  /** A call that names none of these may be inside any of them, and the newest gets its key. */
  readonly running: RunningEffect[] = [];
  readonly #round: Round;
  /** For each content, the numbers of the equal requests that have or await their response. */
  readonly #taken = new Map<string, Set<number>>();
  /** The content of each call of this round, by the id of its record. */
  readonly #contents = new Map<string, string>();
  readonly #skipped = new Set<string>();
  /** The recorded unsafe calls without a key, by their capability. */
  readonly #groups = new Map<string, SendGroup<SendEntry>>();
  #earlier: Promise<Set<string>> | undefined;
  #hasPaid = false;

  constructor(round: Round) {
    this.#round = round;
  }

  /** The effect that a request names as the one that it is inside of. */
  enclosing({ req }: ServerResponse): RunningEffect | undefined {
    const named = unescape(String(req.headers["plexus-within"] ?? ""));
    return named ? this.running.find((one) => one.idempotencyKey === named) : undefined;
  }

  /** Like {@link Round.record}, for a call that need not have a key. */
  async record<T>(
    { name, content, key: given, response, isUnsafe, cipher }: Wanted,
    run: (idempotencyKey: string) => Promise<T>,
    isFatal: (error: unknown) => boolean,
  ): Promise<T> {
    // A later round skips the calls of a recorded effect, so each effect counts its own.
    const outer = this.enclosing(response);
    const digest = fingerprint([name, content, outer?.id ?? null]);
    const taken = this.#taken.getOrInsertComputed(digest, () => new Set<number>());
    let count = 0;
    while (taken.has(count)) count++;
    // The prefix keeps a call apart from an effect of the service that has the same key.
    const [own, ...ids] = given ?? [];
    const key: EffectKey = given ? [`${name}:${own}`, ...ids] : [name, digest, count];
    const { id } = readKey(key);
    if (this.#contents.getOrInsertComputed(id, () => digest) !== digest)
      throw this.#round.fail(usedTwice(key));
    // A client that has timed out repeats its request, and must get the call that is under way.
    let isTaken = given === undefined;
    const release = (): void => {
      if (isTaken) taken.delete(count);
      isTaken = false;
    };
    if (isTaken) taken.add(count);
    ifUnanswered(response, release);
    try {
      const isEncrypted = cipher !== undefined && (await this.#encrypts(key));
      const stored = isEncrypted ? encryptedKey(key) : key;
      const paying = async (idempotencyKey: string) => {
        this.#hasPaid ||= key[0] === MODEL;
        const answer = await run(idempotencyKey);
        return isEncrypted ? cipher.encrypt(encodePayload(answer)) : answer;
      };
      if (isUnsafe && given === undefined) await this.#assertNoRepeat(name, readKey(stored).id);
      const result = await this.#round.record(stored, paying, isFatal);
      (outer ?? this.running.at(-1))?.calls.push(stored);
      return (isEncrypted ? decodeRecorded(cipher.decrypt(result)) : result) as T;
    } catch (error) {
      release();
      this.#contents.delete(id);
      throw error;
    }
  }

  /** False if the answer was recorded in the clear, before it became confidential. */
  async #encrypts(key: EffectKey): Promise<boolean> {
    const earlier = await this.#earlierIds();
    return earlier.has(readKey(encryptedKey(key)).id) || !earlier.has(readKey(key).id);
  }

  /** The ids of the records of earlier rounds and executions. */
  #earlierIds(): Promise<Set<string>> {
    const { host, results } = this.#round.execution;
    const read = async () =>
      new Set([...results.keys(), ...(await host.earlier()).map((one) => one.name)]);
    return (this.#earlier ??= read());
  }

  /** Fails the execution if a new call may be a recorded one whose input has changed. */
  async #assertNoRepeat(name: string, id: string): Promise<void> {
    const { results } = this.#round.execution;
    const earlier = await this.#earlierIds();
    const group = this.#groups.getOrInsertComputed(name, () => {
      const made = new SendGroup();
      for (const one of earlier)
        if (one.startsWith(`${name}@`) && !this.#skipped.has(one))
          made.add({ intent: { id: one, value: one }, blocks: true, state: "sent" });
      return made;
    });
    const search = { content: { value: id } };
    if (group.take(search) || results.has(id)) return;
    const cure = `Give the call a key, or send it as it is with plexus dlq retry <id> --run ${name}.`;
    while (!group.mayGoOn(search))
      if (!(await group.unblock(search)))
        throw this.#round.fail(changedSend({ name: `call ${name}`, cure }, "none"));
  }

  /** Reads the records of calls that a recorded effect stands for, so that none counts as unused. */
  async skip(keys: readonly EffectKey[]): Promise<void> {
    for (const key of keys) {
      const { id } = readKey(key);
      this.#skipped.add(id);
      this.#groups.get(key[0])?.take({ content: { value: id } });
    }
    await Promise.allSettled(
      keys.map(async (key) => this.#round.record(key, missing, () => false)),
    );
  }

  /** Warns if a prompt seems to differ between executions. Call it when the round has ended well. */
  async warnOfUnused(): Promise<void> {
    if (!this.#hasPaid) return;
    const { context } = this.#round.execution;
    const ids = new Set(await this.#earlierIds());
    for (const used of [...this.#contents.keys(), ...this.#skipped]) ids.delete(used);
    const unused = [...ids].filter((id) => id !== MODEL && readEffectId(id).name === MODEL).length;
    if (unused > 0) context.log.warn({ unused }, UNUSED);
  }
}

/** The function of an effect that must only be read. */
export function missing(): Promise<never> {
  return Promise.reject(new Error("The call has no record."));
}
