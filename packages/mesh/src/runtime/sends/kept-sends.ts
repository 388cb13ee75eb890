import { setImmediate as turn } from "node:timers/promises";
import {
  MeshError,
  RECORDS,
  decodeCopy,
  encodePayload,
  fingerprint,
  lasting,
  settledWithin,
  type EffectRecord,
  type ResultRecords,
  type Cipher,
  type KeptSend,
  type SendOrigin,
} from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import { entriesIn, recordOf, worthStoring, type KeptEntry } from "./kept-entries.ts";
import { changedSend, doubtfulSend, isUndecided, type Waiver } from "./refused-send.ts";
import { SendGroup, type Search } from "./send-group.ts";

/** The execution of a handler or a node. */
export interface Sender extends ResultRecords {
  readonly waiver: Waiver;
  /** True if the execution may follow a refused send although no operator has retried the work. */
  readonly isAutomatic?: boolean | undefined;
  /** Makes the execution fail with an error, even if its code catches it. */
  stop(error: MeshError): MeshError;
}

/** An execution whose unstored sends take more memory than this stores them and frees it. */
const MAX_UNSTORED_BYTES = 4 * 1024 * 1024;
const ENTRY_BYTES = 400;
/** How long a failed execution waits for the outcome of the sends that are under way. */
const UNDER_WAY_MS = 4_000;
const OUTGROWN =
  "An effect or a node is tried again, and its earlier sends were too many to keep in memory. The next execution of the work finds them in the store.";

/**
 * Keeps one execution from repeating the sends without an id that earlier ones have made. It holds
 * its own in memory, and stores them only if the execution ends without a result.
 */
export class KeptSends {
  readonly #sender: Sender;
  readonly #groups = new Map<string, SendGroup<KeptEntry>>();
  readonly #unstored = new Set<KeptEntry>();
  #unstoredBytes = 0;
  readonly #underWay = new Set<Promise<unknown>>();
  #earlier: ReturnType<typeof entriesIn> | undefined;
  #loading: Promise<unknown> | undefined;
  #writing: Promise<void> = Promise.resolve();
  /** Set once the execution has ended without a result. */
  #ending: Promise<unknown> | undefined;
  #isEnding = false;
  #refusal: MeshError | undefined;

  constructor(sender: Sender) {
    this.#sender = sender;
  }

  /** True while a failed execution waits for its last sends. */
  get isEnding(): boolean {
    return this.#isEnding;
  }

  /**
   * Sends, or returns the result of an equal earlier send. A first execution sends at once.
   * @param id the id of the send if it is new
   */
  once<T>(send: KeptSend<T>, origin: SendOrigin, id: string): Promise<T> {
    if (this.#refusal) return Promise.reject(this.#sender.stop(this.#refusal));
    const value = ifReadable(() => lasting(encodePayload(send.content ?? send.value)));
    if (value === undefined) return send.send(id, send.value, false); // which reports the value
    if (this.#unstoredBytes > MAX_UNSTORED_BYTES) {
      void this.store();
      for (const group of this.#groups.values()) group.forgetHeld();
    }
    const key = `${send.name}\0${send.target}\0${origin.within}${origin.statedId ?? ""}`;
    const intent = { ...send.terms, id, at: Date.now(), value };
    const loading = this.#load();
    const start = (waited: boolean) =>
      this.#start(send, origin, { key, intent, state: "open" }, waited);
    const sending = loading ? loading.then(() => start(true)) : start(false);
    const ended = () => void this.#underWay.delete(sending);
    this.#underWay.add(sending);
    return sending.finally(ended) as Promise<T>;
  }

  /**
   * Stores the sends, because the work may run again. Never rejects.
   * @param thrown undefined if the execution is canceled, which waits for no send
   */
  async interrupted(thrown?: unknown): Promise<void> {
    this.#ending ??= thrown === undefined ? turn() : settledWithin(this.#idle(), UNDER_WAY_MS);
    void this.store();
    this.#isEnding = true;
    await this.#ending;
    this.#isEnding = false;
    await this.store();
  }

  /** Never rejects. */
  store(): Promise<void> {
    this.#unstoredBytes = 0;
    const write = async (): Promise<void> => {
      const entries = worthStoring([...this.#unstored]);
      this.#unstored.clear();
      if (entries.length > 0) await this.#sender.keepFirst(...(await recordOf(entries)));
    };
    const warn = (error: unknown): void =>
      this.#sender.warn(
        `The work's sends are not recorded, so it may repeat them. ${String(error)}`,
      );
    return (this.#writing = this.#writing.then(write).catch(warn));
  }

  async #idle(): Promise<void> {
    while (this.#underWay.size > 0) await Promise.allSettled(this.#underWay).then(() => turn());
  }

  #load(): Promise<unknown> | undefined {
    if (this.#earlier) return undefined;
    if (this.#loading) return this.#loading;
    const records = this.#sender.earlier();
    const read = (all: readonly EffectRecord[]) => void (this.#earlier = entriesIn(all));
    return records instanceof Promise ? (this.#loading = records.then(read)) : read(records);
  }

  #group(key: string): SendGroup<KeptEntry> {
    const group = new SendGroup<KeptEntry>();
    const earlier = this.#earlier!.size > 0 && this.#earlier!.get(fingerprint(key));
    for (const one of earlier || []) {
      const isStoredAsSent = one.state !== "unsent";
      const isWaived = one.isWaived && !this.#sender.isAutomatic;
      group.add({ ...one, key, isStoredAsSent, blocks: isStoredAsSent && !isWaived });
    }
    return group;
  }

  /**
   * @param own the entry of the send, if it turns out to be new
   * @param waited true if the handler may have changed the value since its call
   */
  async #start(send: KeptSend<unknown>, origin: SendOrigin, own: KeptEntry, waited: boolean) {
    const { place } = origin;
    const group = this.#groups.getOrInsertComputed(own.key, () => this.#group(own.key));
    if (!group.enter(place)) {
      this.#refusal = this.#sender.stop(new MeshError("CONFLICT", OUTGROWN, { retryable: true }));
      throw this.#refusal;
    }
    const isCopied = (waited || group.hasUnused) && send.content === undefined;
    const value = isCopied ? decodeCopy(own.intent.value as Uint8Array) : send.value;
    const cipher = group.hasUnused && send.cipher ? await send.cipher() : undefined;
    const compare = (one: KeptEntry) => {
      const result = send.compare && resultOf(one, cipher);
      return result && send.compare!(decodeCopy(result));
    };
    const search: Search<KeptEntry> = {
      ...origin,
      content: own.intent,
      explains: send.compare && ((one) => compare(one) === "equal"),
      hasActed: send.hasActed,
      onUnsent: (one) => this.#note(one, "unsent"),
    };
    const isOther = () => [...group.blocking].every((one) => compare(one) === "other");
    while (origin.statedId === undefined && !group.mayGoOn(search) && !isOther())
      if (!(await group.unblock(search))) {
        const blocking = [...group.blocking];
        const isUnknown = send.compare && blocking.some(({ state }) => state === "open");
        return this.#refuse(send, isUnknown ? doubtfulSend : changedSend, blocking);
      }
    const entry = group.take(search) ?? group.hold(own, place);
    const recorded = resultOf(entry, cipher);
    if (recorded && (entry.blocks || !send.isPartial?.(decodeCopy(recorded)))) {
      send.replayed?.(entry.intent.id, value, () => this.#refuse(send, doubtfulSend, [entry]));
      await turn(); // the replay of effects expects I/O wherever the first execution had it
      return decodeCopy(recorded);
    }
    if (send.mayHaveActed && entry.blocks) return this.#refuse(send, doubtfulSend, [entry]);
    const { id, at } = entry.intent;
    const isResent = entry !== own && entry.state !== "unsent";
    if (recorded) Object.assign(entry, { result: undefined, encrypted: undefined });
    Object.assign(entry, { cipher: send.cipher, blocks: true, isWaived: false });
    this.#note(entry, "open");
    let result: unknown;
    try {
      const found = isResent ? await send.find?.(id, at) : undefined;
      result = found ? found.result : await send.send(id, value, false, isResent);
    } catch (error) {
      // A refusal says nothing about an earlier try under the same id.
      const isOpen = send.mayHaveActed?.(error) ?? (isResent || isUndecided(error));
      this.#note(entry, isOpen ? "open" : "unsent");
      group.release(entry, place);
      throw error;
    }
    if (send.wasRead?.()) group.drop(entry, place);
    else entry.result = lasting(encodePayload(result));
    this.#note(entry, entry.result ? "sent" : "unsent");
    return result;
  }

  #note(entry: KeptEntry, state: KeptEntry["state"]): void {
    entry.state = state;
    this.#unstored.add(entry);
    this.#unstoredBytes += (entry.result ?? entry.intent.value).length + ENTRY_BYTES;
    if (this.#ending) void this.store();
  }

  async #refuse(
    send: KeptSend<unknown>,
    why: typeof changedSend,
    blocking: KeptEntry[],
  ): Promise<never> {
    const sender = this.#sender;
    const error = why(send, sender.waiver);
    // The handler's own error then decides, and its next execution may come to all records.
    if (this.#ending) throw error;
    if (this.#refusal) throw sender.stop(this.#refusal);
    this.#refusal = sender.stop(error);
    if (sender.waiver === "retry")
      for (const one of blocking.filter(({ isWaived }) => !isWaived))
        this.#unstored.add(Object.assign(one, { isWaived: true }));
    await this.store();
    if (sender.waiver === "option") await sender.keepFirst(RECORDS.changed, true);
    throw error;
  }
}

function resultOf({ result, encrypted }: KeptEntry, cipher: Cipher | undefined) {
  return result ?? (encrypted ? cipher?.decrypt(encrypted) : undefined);
}
