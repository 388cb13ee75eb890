import {
  SCHEDULE_BUCKET,
  demandUnsealed,
  isMeshError,
  isToken,
  type RecordPlace,
} from "@plexus/core";
import { readName } from "../../../data/blobs/blob.ts";
import { sweep } from "../../../data/blobs/sweep.ts";
import { logBackgroundFailure } from "../../../runtime/retry-until-decided.ts";
import { HistoryEvidence } from "../../../transport/jetstream/history-evidence.ts";
import type { StoredObject } from "../../../transport/stores/object-bucket.ts";
import type { TaskServices } from "../services.ts";
import { copySubject, placesOfTask } from "../wanted-results.ts";
import { EffectSweep } from "./effect-sweep.ts";
import { LOOK_MS, keepWantedInTurn } from "./result-keeper.ts";

/** Deletes and returns the large values whose records are gone. */
export function sweepValues(services: TaskServices): Promise<StoredObject[]> {
  // Keep the blob on any error: its record may be encrypted for another agent's hosts, or a stream may be in the middle of a restore.
  return sweep(services.store.objects, (blob) => isGone(services, blob).catch(() => false));
}

/** Deletes orphaned effects and large values at least once per blob lease period, as long as this process hosts tasks. */
export class Sweeper {
  readonly #services: TaskServices;
  readonly #effects: EffectSweep;
  #hasWarned = false;
  #timer: NodeJS.Timeout | undefined;
  #looking: NodeJS.Timeout | undefined;

  constructor(services: TaskServices) {
    const { js, store, runtime } = services;
    this.#services = services;
    this.#effects = new EffectSweep(js, store.effects, runtime);
    this.#later();
    this.#lookLater();
  }

  close(): void {
    clearTimeout(this.#timer);
    clearTimeout(this.#looking);
  }

  #lookLater(): void {
    const periodMs = Math.min(LOOK_MS, (this.#services.store.resultsMs || Infinity) / 4);
    const look = async (): Promise<void> => {
      await keepWantedInTurn(this.#services, periodMs).catch((err: unknown) =>
        logBackgroundFailure(
          this.#services.runtime.log,
          { err },
          "copies of results are not swept",
        ),
      );
      if (!this.#services.closed) this.#lookLater();
    };
    this.#looking = setTimeout(() => void look(), periodMs).unref();
  }

  #later(): void {
    const waitMs = this.#services.store.objects.leaseMs * (0.5 + Math.random() / 2);
    this.#timer = setTimeout(() => void this.#sweep(), waitMs).unref();
  }

  async #sweep(): Promise<void> {
    const { runtime, store } = this.#services;
    const { link, log } = runtime;
    // Expect refusals: some hosts may not read the object store or the schedules.
    const expected = [
      `${link.api}.STREAM.INFO.${store.objects.stream}`,
      `${link.api}.STREAM.PURGE.${store.effects}`,
      `${link.api}.STREAM.MSG.GET.KV_${link.mesh}-${SCHEDULE_BUCKET}`,
    ];
    const sweepAll = async (): Promise<void> => {
      await this.#effects
        .runFor(link, store)
        .catch((error: unknown) => this.#effectsNotSwept(error));
      await sweepValues(this.#services);
    };
    await link.refusals
      .trying(expected, sweepAll)
      .catch((err: unknown) => log.debug({ err }, "large values are not swept now"));
    if (!this.#services.closed) this.#later();
  }

  #effectsNotSwept(err: unknown): void {
    const { runtime, store } = this.#services;
    if (this.#hasWarned || !isMeshError(err, "UNAUTHORIZED"))
      return runtime.log.debug({ err }, "effects are not swept now");
    this.#hasWarned = true;
    const text = `This user may not delete the effects of ended tasks, so stream ${store.effects} grows. An admin allows it with plexus auth push, or runs plexus prune --results <age> regularly.`;
    runtime.log.warn({ err }, text);
  }
}

async function isGone(services: TaskServices, blob: StoredObject): Promise<boolean> {
  const { js, runtime } = services;
  const { owner, digest } = readName(blob);
  const [first = "", kind = "", name = ""] = owner.split(".");
  if (!isToken(first)) return false;
  if (kind === "schedule") {
    const bucket = `${runtime.subjects.mesh}-${SCHEDULE_BUCKET}`;
    const record = await js.last(`KV_${bucket}`, `$KV.${bucket}.${first}.${name}`);
    if (record) demandUnsealed(record.data);
    return !record || !Buffer.from(record.data).includes(digest); // the schedule's input may have changed
  }
  const places = placesOf(services, first, kind, name);
  for (const [stream, subject] of places) if (await js.last(stream, subject)) return false;
  // Check twice, because a task may move between queue and dead letters. It is stored in the new place before it leaves the old.
  for (const place of places) if (await certainly(services, place)) return false;
  return places.length > 0;
}

/** Reads a record without stale answers. A marker write would count as a dead letter, so that stream's leader must prove its majority. */
async function certainly({ js, store, runtime }: TaskServices, [stream, subject]: RecordPlace) {
  if (stream !== store.dead) return store.certainly(stream, subject);
  if (runtime.link.clustered) await new HistoryEvidence(js, stream).assertMajority();
  return js.last(stream, subject);
}

/** Returns the streams and subjects that may hold a blob's record. Empty for a kind of blob that only a later release knows. */
function placesOf(services: TaskServices, id: string, kind: string, name: string): RecordPlace[] {
  const { store } = services;
  const { subjects } = services.runtime;
  switch (kind) {
    case "input":
      return placesOfTask(services, id);
    case "result":
      return [
        [store.results, subjects.done(id)],
        [store.tasks, copySubject(subjects.root, id)],
      ];
    case "effect":
      return [[store.effects, subjects.effect(id, name)]];
    default:
      return [];
  }
}
