import { MeshError, isMeshError, onAbort, raceSignal, toMeshError } from "@plexus/core";
import { outdatedRights } from "../../transport/permissions/denial.ts";
import { assertCanFollow } from "./context.ts";
import type { Entry } from "../state/bucket.ts";
import { outlivesToken, type Election, type Leadership } from "../leases/election.ts";
import type { ProjectionRecord } from "./compactions.ts";
import type { Projection } from "./projection.ts";
import { EventCursor } from "./event-cursor.ts";
import { RunningProjection, ProgressReport, type OnProgress } from "./running-projection.ts";
import { lastSequence } from "./record-reader.ts";
import { MemoryProjection } from "./memory-projection.ts";
import { FollowerLetter } from "./follower-letter.ts";

const TTL = "5s"; // the projection stalls for this long if its leader dies

/** This process's running update of the projection, as its leader. `token` and `builds` identify the states that it stores. */
interface Folding extends Pick<ProjectionRecord, "token" | "builds"> {
  /** Stops applying events. With "overtaken", another process has stored the projection's state, so unwritten state is discarded. */
  interrupt(why: "overtaken" | "stopped"): void;
}

/**
 * A projection that is stored at the broker. Its state and position are one value, updated by compare-and-set. Each event is therefore
 * applied exactly once despite crashes and retries, and the broker refuses the writes of a deposed leader.
 *
 * While other code has folded the stored state, as during a deploy, this process folds its own in
 * memory. It stores that one when it becomes the leader.
 */
export class BucketProjection extends RunningProjection implements Projection<unknown> {
  readonly #services = this.spec.journals.services;
  readonly #compactions = this.spec.journals.compactions;
  readonly #source = this.spec.source;
  readonly #key = `p.${this.#source.id}.${this.spec.name}`;
  #report = new ProgressReport(0, undefined);
  /** The stored record, as this process last saw it. */
  #stored: Omit<ProjectionRecord, "version"> = {
    state: this.spec.initial(),
    sequence: 0,
    token: 0,
    builds: 0,
  };
  #revision = 0;
  #unwatch: (() => void) | undefined;
  #election: Election | undefined;
  #folding: Folding | undefined;
  /** Set while the stored state is that of other code. */
  #local: MemoryProjection | undefined;

  get state(): unknown {
    return (this.#local ?? this.#stored).state;
  }

  get sequence(): number {
    return (this.#local ?? this.#stored).sequence;
  }

  async open(onProgress: OnProgress): Promise<void> {
    await assertCanFollow(this.spec.journals, this.#key);
    const target = await lastSequence(this.#services, this.#source);
    await this.#compactions.encryptStored(this.#key);
    await this.#compactions.encryptStored(`b${this.#key.slice(1)}`).catch(outdatedRights);
    const there = await this.#compactions.get<ProjectionRecord>(this.#key);
    if (there?.value === undefined) await this.#reset();
    this.#report = new ProgressReport(target, onProgress);
    if (there?.value && !this.#isOwn(there.value))
      await this.#foldLocally(await this.#start(), onProgress);
    const unwatch = await this.#compactions.watch(this.#key, (entry) => this.#handleEntry(entry));
    const ignore = this.#compactions.history.watch(() => {
      this.#revision = 0;
      this.#folding?.interrupt("overtaken");
    });
    this.#unwatch = () => {
      unwatch();
      ignore();
    };
    this.catchUpAt(target);
    this.#election = this.spec.journals.leases.elect(this.#key, {
      ttl: TTL,
      onElected: (leadership) => this.#lead(leadership),
    });
  }

  async rebuild({ onProgress }: { onProgress?: OnProgress } = {}): Promise<void> {
    const target = await lastSequence(this.#services, this.#source);
    this.#report = new ProgressReport(target, onProgress);
    await this.#reset(); // the leader sees this write and restarts its fold from there
    await this.reached(target);
  }

  /** An upgrade alone must not drop the share of forgotten keys, which a rebuild cannot read. */
  #isOwn({ version, folds }: ProjectionRecord): boolean {
    if (version !== this.spec.version) return false;
    return folds === undefined
      ? this.spec.contract.forgettable === true
      : folds === this.spec.folds;
  }

  /**
   * The state from which a rebuild starts. The snapshot of a compaction is all that is left of the
   * purged events, so it serves for its `version`, whichever code has folded it.
   */
  async #start(): Promise<{ state: unknown; sequence: number }> {
    const { name, version } = this.spec;
    const base = await this.#compactions.base(this.#source.id, name);
    if (base?.version !== version) return { state: this.spec.initial(), sequence: 0 };
    if (base.folds !== undefined && !this.#isOwn(base)) {
      const text = `Projection ${name} has changed, but a compaction has purged its events. Those up to sequence ${base.sequence} stay as the former code has folded them.`;
      this.#services.runtime.log.warn({ projection: name }, text);
    }
    return { state: base.state, sequence: base.sequence };
  }

  async #foldLocally(
    start: { state: unknown; sequence: number },
    onProgress?: OnProgress,
  ): Promise<void> {
    const local = (this.#local = new MemoryProjection(this.spec));
    const show = () => void (local === this.#local && this.reach(local.sequence));
    local.continueFrom(start, show);
    local.ended.catch((error: MeshError) => this.stopped || this.fail(error));
    await local.open(onProgress);
    show();
  }

  #beginAnew(): Promise<void> {
    this.lost();
    return this.#reset();
  }

  /**
   * Resets the stored projection to its initial state, or to the snapshot that a compaction kept, so that the leader rebuilds it. Rejects
   * with `COMPACTED` if the snapshot is of another version.
   */
  async #reset(): Promise<void> {
    const { name, version, folds } = this.spec;
    for (;;) {
      // The loop repeats only if another process wrote in the meantime.
      const gone = await this.#compactions.gone(this.#source);
      const start = await this.#start();
      // Store nothing then, or the next start would go on from it without the purged events.
      if (start.sequence < gone - 1) throw this.#compactions.missing(name, gone);
      const there = await this.#compactions.get<ProjectionRecord>(this.#key);
      const { token = 0, builds = 0 } = there?.value ?? {};
      const record = { ...start, version, folds, token, builds: builds + 1 };
      if (!(await this.#compactions.put(this.#key, record, there?.revision))) continue;
      // A concurrent compaction that has missed this reset has already announced which events it will purge, so check for that now.
      const before = await this.#compactions.before(this.#source);
      if (record.sequence >= before - 1) {
        this.reach(record.sequence);
        return;
      }
      if ((await this.#start()).sequence <= record.sequence)
        throw this.#compactions.missing(name, before);
    }
  }

  /** Handles a write to the record: by this process, by another leader, or by a process that requests a rebuild. */
  #handleEntry({ value, revision }: Entry): void {
    if (revision <= this.#revision || value === undefined) return;
    const record = value as ProjectionRecord;
    const folding = this.#folding;
    // The bucket watch also reports the states that this leader has written, even before they are confirmed. Ignore those.
    if (record.token === folding?.token && record.builds === folding.builds) return;
    folding?.interrupt("overtaken");
    if (this.#isOwn(record)) return this.#show(record, revision);
    this.#revision = revision;
    if (this.#local || this.stopped) return;
    this.#foldLocally(structuredClone(this.#stored)).catch(
      (error: unknown) => this.stopped || this.fail(toMeshError(error)),
    );
  }

  #show(record: ProjectionRecord, revision: number): void {
    const { builds, sequence } = this.#stored;
    void this.#local?.stop();
    this.#local = undefined;
    const back = record.builds < builds || (record.builds === builds && record.sequence < sequence);
    if (back) this.lost();
    this.#stored = record;
    this.#revision = revision;
    this.reach(record.sequence);
    this.#report.at(record.sequence);
  }

  /** Folds events for as long as this process is the leader. */
  async #lead({ token, signal }: Leadership): Promise<void> {
    const { contract, name } = this.spec;
    const letter = new FollowerLetter(this.#services.runtime, contract, name, "projection");
    try {
      // #fold returns when a process requests a rebuild, and the loop then starts it again.
      while (!signal.aborted && !this.stopped) await this.#fold(token, signal, letter);
    } catch (thrown) {
      if (signal.aborted || isMeshError(thrown, "FENCED")) return;
      // A fold is pure, so only a process with other code can do better. This one resigns.
      const error = toMeshError(thrown);
      await raceSignal(letter.store(this.sequence, error), signal).catch(() => undefined);
      this.fail(error);
    } finally {
      letter.close();
    }
  }

  /** Takes over the stored state and folds the later events into it, until the fold is interrupted. */
  async #fold(token: number, signal: AbortSignal, letter: FollowerLetter): Promise<void> {
    const entry = await this.#compactions.get<ProjectionRecord>(this.#key, {
      unneeded: () => signal.aborted,
    });
    if (entry === undefined) return this.#beginAnew(); // the record was deleted, or the broker lost its disk
    const found = entry.value;
    if (found.token > token && !(await outlivesToken(this.#election!, signal, TTL))) {
      throw new MeshError("FENCED", `${this.#key} has a newer owner.`);
    }
    if (!this.#isOwn(found)) return this.#replace(found, entry.revision, signal);
    const interrupted = Promise.withResolvers<void>();
    const overtaken = new AbortController();
    const { version, folds } = this.spec;
    const { builds } = found;
    this.#folding = {
      token,
      builds,
      interrupt(why) {
        if (why === "overtaken") overtaken.abort();
        interrupted.resolve();
      },
    };
    onAbort(signal, interrupted.resolve);
    let { state, sequence, storedAt } = structuredClone(found); // clone: handlers may mutate the state, and readers see the stored one
    let writing: Promise<void> | undefined;
    let failure: unknown;
    const failed = (error: unknown): void => {
      failure ??= error;
      interrupted.resolve();
    };
    const write = async (): Promise<void> => {
      const behind = (): boolean =>
        sequence > this.#stored.sequence || this.#stored.token !== token;
      while (!overtaken.signal.aborted && behind()) {
        const record = { state, sequence, storedAt, version, folds, token, builds };
        // Write one record at a time. Each includes all events that were folded during the previous write.
        if (!(await this.#write(record))) return interrupted.resolve();
      }
    };
    const begin = (): void => {
      writing ??= write()
        .catch(failed)
        .finally(() => {
          writing = undefined;
        });
    };
    this.#show(found, entry.revision);
    const cursor = new EventCursor(
      this.#services,
      this.#source,
      { sequence: sequence + 1 },
      {
        take: (events, at, time) => {
          if (failure !== undefined) return;
          state = this.fold(state, events, this.#report);
          [sequence, storedAt] = [at, time];
          letter.drop();
          begin();
        },
        rewound: (kept) => {
          if (kept > 0 && kept >= sequence) return;
          overtaken.abort(); // stop: the projection's state includes events that the journal has lost
          this.#beginAnew().then(interrupted.resolve, failed);
        },
        failed,
      },
    );
    begin();
    try {
      await cursor.open(storedAt === undefined ? undefined : { sequence, storedAt });
      await interrupted.promise;
    } finally {
      this.#folding = undefined;
      await cursor.end();
      await writing;
    }
    if (failure !== undefined) throw failure;
  }

  /** Replaces the stored state of other code by this process's own, once that has caught up. */
  async #replace(
    { token, builds }: ProjectionRecord,
    revision: number,
    signal: AbortSignal,
  ): Promise<void> {
    if (this.#local) await raceSignal(this.#local.caughtUp, signal).catch(() => undefined);
    if (signal.aborted || this.stopped) return;
    const { version, folds } = this.spec;
    const { state, sequence } = this;
    const record = {
      state: structuredClone(state),
      sequence,
      version,
      folds,
      token,
      builds: builds + 1,
    };
    await this.#compactions.put(this.#key, record, revision);
  }

  /** Writes the record by compare-and-set. Returns false if another process has written first. */
  async #write(record: ProjectionRecord): Promise<boolean> {
    const kept = structuredClone(record); // clone, so that readers see the stored state while the fold continues
    const expected = this.#revision; // fixed across retries: any later revision of the stored state is another process's write
    const revision = await this.#compactions.put(this.#key, kept, expected, { untilMs: Infinity });
    // Skip the update if the watch has already reported a later write by another process.
    if (revision > this.#revision) this.#show(kept, revision);
    if (revision > 0) return true;
    // An earlier attempt may have succeeded, and only its confirmation was lost.
    const there = await this.#compactions.get<ProjectionRecord>(this.#key);
    const own = there?.value?.token === kept.token && there.value.builds === kept.builds;
    if (!own || there.value.sequence !== kept.sequence) return false;
    this.#show(kept, there.revision);
    return true;
  }

  protected async release(): Promise<void> {
    this.#unwatch?.();
    this.#folding?.interrupt("stopped");
    await this.#local?.stop();
    await this.#election?.resign();
  }
}
