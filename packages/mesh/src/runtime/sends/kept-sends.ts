import { setImmediate as turn } from "node:timers/promises";
import {
  MeshError,
  RECORDS,
  decodeCopy,
  encodePayload,
  fingerprint,
  getOrInsert,
  lasting,
  settledWithin,
  type EffectRecord,
  type ResultRecords,
} from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import type { KeptSend } from "./follow-up.ts";
import { entriesIn, printOf, recordOf, worthStoring, type KeptEntry } from "./kept-entries.ts";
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

/** Where in its execution a send is made. */
export interface Origin extends Pick<Search<KeptEntry>, "place" | "onWait"> {
  /** Names the effects and the node around the send. */
  readonly within: string;
  /** A send with an id of its own is never refused, because its target judges other content. */
  readonly statedId?: string | undefined;
}

interface Request extends Search<KeptEntry>, Pick<Origin, "statedId"> {
  readonly send: KeptSend<unknown>;
  readonly group: SendGroup<KeptEntry>;
  /** The entry of the send, if it turns out to be new. */
  readonly own: KeptEntry;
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
  #earlier: Map<string, KeptEntry[]> | undefined;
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
  once<T>(send: KeptSend<T>, origin: Origin, id: string): Promise<T> {
    if (this.#refusal) return Promise.reject(this.#sender.stop(this.#refusal));
    const value = ifReadable(() => lasting(encodePayload(send.content ?? send.value)));
    if (value === undefined) return send.send(id, send.value, false); // which reports the value
    if (this.#unstoredBytes > MAX_UNSTORED_BYTES) {
      void this.store();
      for (const group of this.#groups.values()) group.forgetHeld();
    }
    const key = `${send.name}\0${send.target}\0${origin.within}${origin.statedId ?? ""}`;
    const intent = { ...send.terms, id, at: Date.now() };
    const own: KeptEntry = { key, intent, value, state: "open", blocks: true, isInDoubt: true };
    const loading = this.#load();
    const start = (waited: boolean) => this.#start(this.#request(send, origin, own), waited);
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
    const read = (all: readonly EffectRecord[]) =>
      void (this.#earlier = entriesIn(all, this.#sender.isAutomatic));
    return records instanceof Promise ? (this.#loading = records.then(read)) : read(records);
  }

  #request(send: KeptSend<unknown>, origin: Origin, own: KeptEntry): Request {
    const group = getOrInsert(this.#groups, own.key, () => {
      const made = new SendGroup<KeptEntry>();
      const earlier = this.#earlier!.size > 0 && this.#earlier!.get(fingerprint(own.key));
      for (const one of earlier || []) made.unused.push(Object.assign(one, { key: own.key }));
      return made;
    });
    const matches = (one: KeptEntry): boolean => {
      if (send.explains) return one.result !== undefined && send.explains(decodeCopy(one.result));
      const { tenant, start } = one.intent;
      return (
        printOf(one) === printOf(own) && tenant === own.intent.tenant && start === own.intent.start
      );
    };
    return { ...origin, send, group, own, matches, hasActed: send.hasActed };
  }

  /** @param waited true if the handler may have changed the value since its call */
  async #start(request: Request, waited: boolean): Promise<unknown> {
    const { send, group, own } = request;
    if (!group.enter(request.place)) {
      this.#refusal = this.#sender.stop(new MeshError("CONFLICT", OUTGROWN, { retryable: true }));
      throw this.#refusal;
    }
    const isRepeated = waited || group.unused.length > 0;
    const isCopied = isRepeated && send.content === undefined;
    const value = isCopied ? decodeCopy(own.value as Uint8Array) : send.value;
    const encrypted = group.unused.filter((one) => one.encrypted && !one.result);
    const cipher = encrypted.length > 0 ? await send.cipher?.() : undefined;
    for (const one of encrypted) one.result = cipher?.decrypt(one.encrypted);
    while (request.statedId === undefined && !group.mayGoOn(request))
      if (!(await group.unblock(request, (one) => this.#note(one, "unsent")))) {
        const isUnknown = send.explains && group.unused.some((one) => one.blocks && one.isInDoubt);
        return this.#refuse(request, isUnknown ? doubtfulSend : changedSend, group.unused);
      }
    const entry = group.take(request) ?? group.hold(own, request.place);
    if (entry.result) {
      send.replayed?.(entry.intent.id, value);
      await turn(); // the replay of effects expects I/O wherever the first execution had it
      return decodeCopy(entry.result);
    }
    if (send.mayHaveActed && entry !== own && entry.blocks)
      return this.#refuse(request, doubtfulSend, [entry]);
    return this.#send(request, entry, value);
  }

  async #send({ send, group, own, place }: Request, entry: KeptEntry, value: unknown) {
    const { id, at } = entry.intent;
    const isResent = entry !== own && entry.state !== "unsent";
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
    if (send.wasRead?.()) {
      this.#note(entry, "unsent");
      group.drop(entry, place);
    } else {
      entry.result = lasting(encodePayload(result));
      this.#note(entry, "sent");
    }
    return result;
  }

  #note(entry: KeptEntry, state: KeptEntry["state"]): void {
    entry.state = state;
    entry.isInDoubt = state === "open";
    this.#unstored.add(entry);
    this.#unstoredBytes += (entry.result ?? entry.value).length + ENTRY_BYTES;
    if (this.#ending) void this.store();
  }

  async #refuse({ send }: Request, why: typeof changedSend, blocking: KeptEntry[]): Promise<never> {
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
