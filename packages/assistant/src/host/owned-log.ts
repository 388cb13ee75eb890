import {
  conversationAt,
  conversationGroup,
  isHandoffLock,
  type Checkpointer,
  type ConversationEntry,
  type OwnedThread,
} from "@plexus/core";
import { RunLog, acquireThread } from "@plexus/workflow";
import { applyWithReferences, readHostState } from "../files/fold.ts";
import { encodeState } from "../files/snapshot.ts";
import { TurnFiles } from "../files/turn-files.ts";
import type { Frame } from "../log/protocol/frames.ts";
import { overviewOf } from "../log/overview.ts";
import { DEFAULT_SHOWN, stamped, type Shown } from "../log/shown.ts";
import { isBusy, threadStateOf, type ConversationState } from "../log/state.ts";
import { Broadcast, type BroadcastObserver } from "./broadcast.ts";
import type { RecentState, RecentStates } from "./recent-states.ts";
import { noteOf } from "../log/notes.ts";

/** The log of a conversation while this process owns it: an entry changes the state at once, is stored, and then reaches the readers. */
export class OwnedLog implements AsyncDisposable {
  readonly thread: OwnedThread;
  readonly state: ConversationState;
  readonly broadcast: Broadcast;
  readonly files: TurnFiles;
  readonly #log: RunLog;
  readonly #shown: Shown;
  /** True while the log has a file after its last snapshot, so that loading the state would have to download that file. */
  #needsSnapshot = false;
  /** Settles when the snapshots that follow files are stored. */
  #snapshotting: Promise<void> | undefined;

  /** Acquires the thread, and reads it unless `recent` has its state cached. Rejects with `FENCED` if another process owns the thread. */
  static open(
    store: Checkpointer,
    name: string,
    publish: (frame: Frame) => void,
    recent?: RecentStates,
    shown: Shown = DEFAULT_SHOWN,
    observer?: BroadcastObserver,
  ): Promise<OwnedLog> {
    return acquireThread(store, name, { revision: recent?.revisionOf(name) }, async (thread) => {
      const stored = recent?.take(name, thread.revision) ?? (await store.read(name));
      // Index the thread before its first entry, so that no conversation is missing from its user's list.
      if (thread.position === 0 && !isHandoffLock(name))
        await thread.fileUnder?.(conversationGroup(conversationAt(name)));
      const { maxPartBytes } = store;
      const log = new RunLog(thread, { mode: "async", now: Date.now, stored, maxPartBytes });
      let hasReadFiles = false;
      const state =
        "state" in stored ? stored.state : readHostState(stored, () => (hasReadFiles = true));
      const files = new TurnFiles(store, name, () => log.stored());
      const broadcast = new Broadcast(publish, log.position, observer);
      const owned = new OwnedLog(state, log, files, broadcast, shown);
      owned.#needsSnapshot = hasReadFiles;
      return owned;
    });
  }

  private constructor(
    state: ConversationState,
    log: RunLog,
    files: TurnFiles,
    broadcast: Broadcast,
    shown: Shown,
  ) {
    this.thread = log.thread;
    this.state = state;
    this.files = files;
    this.#log = log;
    this.#shown = shown;
    this.broadcast = broadcast;
    log.follow(
      () => threadStateOf(state),
      () => JSON.stringify(overviewOf(state)),
    );
  }

  /** The position of the last entry, whether or not it is stored yet. */
  get position(): number {
    return this.#log.position;
  }

  /** True while some entry is not stored yet. Otherwise the next entry starts a new write. */
  get isBehind(): boolean {
    return this.#log.isBehind;
  }

  /** The state to cache for this thread's next session. Undefined if the state differs from the store, or must not be cached. */
  get atRest(): RecentState | undefined {
    const { revision, position } = this.thread;
    if (revision === undefined || position !== this.position) return undefined;
    return { revision, state: this.state, weight: this.#log.weight };
  }

  /** Applies and appends an entry, and returns it as the state holds it. Entries of one tick are stored together. Throws `UNENCODABLE`. */
  add<E extends ConversationEntry>(entry: E): E {
    const { event, at, records } = this.#log.encode(stamped(entry, this.#shown));
    const before = this.position;
    const recorded = { event, position: before + records.length, at };
    const waits = event.type === "message" && isBusy(this.state);
    const applied = applyWithReferences(this.state, recorded, before, (digest, file) => {
      this.#needsSnapshot = true;
      if (!waits) this.files.keep(digest, file);
    });
    if (this.state.turn === undefined && event.type !== "message") this.files.clear();
    this.#log.add(records);
    const bytes = records.reduce((sum, { length }) => sum + length, 0);
    // Snapshot after a long entry, so that readers do not fetch its text twice. For a waiting message, a snapshot would only copy it.
    if (!waits && records.length > 1 && bytes >= this.#log.weight.snapshot)
      this.#needsSnapshot = true;
    if (!this.#needsSnapshot && !waits)
      this.#log.snapshotIfDue((most) => encodeState(this.state, most));
    this.broadcast.add(recorded, bytes, isBusy(this.state), this.state.copying);
    return applied;
  }

  /**
   * Stores all entries that `work` adds in one write.
   * @param snapshot a snapshot follows, so that readers need not fold these entries
   */
  batch<T>(work: () => T, snapshot = true): T {
    let result: T;
    this.#needsSnapshot ||= snapshot;
    this.#log.batch(() => (result = work()));
    return result!;
  }

  /** Resolves when all entries are stored and this process still owns the thread. Rejects with `FENCED` if ownership is lost. */
  async stored(): Promise<void> {
    if (this.#needsSnapshot) this.#snapshotting = this.#snapshotAfterFiles(this.#snapshotting);
    await (this.#snapshotting
      ? Promise.all([this.#log.stored(), this.#snapshotting])
      : this.#log.stored());
    this.broadcast.stored(this.thread.position);
  }

  /**
   * Readers fetch the thread's last message, and every write that ends after the snapshot's position. So the snapshot follows an empty
   * entry in a write of its own.
   */
  async #snapshotAfterFiles(earlier: Promise<void> | undefined): Promise<void> {
    await earlier;
    do await this.#log.stored();
    while (this.#needsSnapshot && this.#log.isBehind);
    if (!this.#needsSnapshot) return;
    this.add(noteOf(null));
    this.#log.flush();
    this.#needsSnapshot = false;
    this.#log.snapshotIfDue((most) => encodeState(this.state, most), true);
    await this.#log.stored();
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.broadcast.close();
    this.files.clear();
    return this.#log.close();
  }
}
