import {
  keptOf,
  settledWithin,
  type NextAttempt,
  type PastFailure,
  type Scope,
} from "@plexus/core";
import type {
  EffectAttempt,
  RecordedWork,
  Records,
  WorkRecords,
} from "../../runtime/work-records.ts";
import type { CountReturn } from "../../runtime/message-chains.ts";
import { logBackgroundFailure } from "../../runtime/retry-until-decided.ts";
import { workId } from "../dead-letters/work-letters.ts";
import type { OwnerRecords } from "./owner-records.ts";
import { PinnedEffects } from "./pinned-effects.ts";

const NOTE_MS = 1_000; // how long work waits until its next attempt is stored

/** The records of work that stays in its process between attempts: a stored command, or a follower's event. */
export class HeldRecords implements WorkRecords {
  attempt = 1;
  history: readonly PastFailure[] = [];
  readonly #records: OwnerRecords;
  readonly #work: RecordedWork;
  readonly #effects: PinnedEffects;
  #isRecalled: boolean;
  #noted: Promise<unknown> | undefined;

  constructor(records: OwnerRecords, work: RecordedWork) {
    const { kind, key, name, partition, isStored, isInherited } = work;
    this.#records = records;
    this.#work = work;
    this.#isRecalled = !isStored;
    this.#effects = new PinnedEffects(records, {
      partition,
      isStored,
      isInherited,
      isUncounted: true,
      repeated: true,
      id: async () => workId(records.agent, kind, key, name),
      get ended() {
        return work.hasEnded();
      },
    });
  }

  get isUsed(): boolean {
    return this.#effects.isUsed || this.#effects.isPinned;
  }

  get countReturn(): CountReturn {
    return this.#records.countReturn;
  }

  begin(scope: Scope, personalKey?: EffectAttempt["personalKey"]): Records {
    return this.#effects.begin(scope, {
      attempt: this.attempt,
      ...(personalKey && { personalKey }),
    });
  }

  wasBegun(): Promise<boolean> | false {
    return this.#effects.wasBegun();
  }

  recall(): Promise<void> | undefined {
    if (this.#isRecalled) return undefined;
    this.#isRecalled = true;
    return this.#recall().catch((err: unknown) => this.#log(err, "earlier attempts are not read"));
  }

  async postpone(code: string, next: NextAttempt): Promise<unknown> {
    const { attempt } = this;
    const { client: instance } = this.#records.services.runtime;
    const isNews = next.refusals === undefined || next.refusals.postponed === 1;
    // The error's message may quote a person, and this note is not encrypted.
    const failure = { attempt, at: Date.now(), instance, code, message: code, ...keptOf(next) };
    this.attempt = next.attempt;
    this.history = [failure];
    this.#isRecalled = true;
    if (!isNews || !this.#work.isStored) return undefined;
    const isOver = () => this.history.length === 0 || this.attempt > next.attempt;
    const store = async (): Promise<void> => {
      if (!(await this.#records.open()) || isOver()) return;
      this.#effects.pin();
      const note = { sequence: this.#work.sequence, returned: 0, history: [failure] };
      await this.#records.note(await this.#effects.work.id(), note);
    };
    const patience = { unneeded: () => isOver() || this.#work.hasEnded() };
    this.#noted = Promise.resolve(this.#noted)
      .then(() => this.#records.services.retryUntilDecided(store, patience))
      .catch((err: unknown) => this.#log(err, "the next attempt is not stored"));
    return settledWithin(this.#noted, NOTE_MS);
  }

  countAttempt(): void {
    this.attempt++;
  }

  unpin(waiting: Iterable<{ readonly records: WorkRecords }> = []): void {
    this.history = [];
    if (this.#effects.isPinned)
      this.#effects.unpin(Iterator.from(waiting).some(({ records }) => records.isUsed));
  }

  async #recall(): Promise<void> {
    const read = async () => this.#records.read(await this.#effects.work.id());
    const { note } = (await this.#records.look(read, () => this.#work.hasEnded())) ?? {};
    const last = note?.sequence === this.#work.sequence ? note.history.at(-1) : undefined;
    if (last === undefined) return;
    this.#effects.pin(); // removing this pin also removes that of the earlier process
    this.attempt = last.postponed ? last.attempt : last.attempt + 1;
    this.history = [last];
  }

  #log(err: unknown, text: string): void {
    logBackgroundFailure(this.#records.services.runtime.log, { err }, text);
  }
}
