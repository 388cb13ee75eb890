import { BoundedMap, isMeshError, raceSignal } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { OwnedLog } from "../host/owned-log.ts";
import { ERASURES, REMOVED_MS, nextReview, type Erasure } from "../log/review-time.ts";
import { askedBy } from "../team/colleague.ts";
import { deleteColleague, stopAsked } from "../team/work-below.ts";
import { isPermanent } from "./link.ts";
import { deleteJobs } from "./remote-work.ts";

/** A deletion waits this many ms for another assistant, and then leaves that part to the conversation's timer. */
const DELETE_MS = 10_000;
/** An erasure whose attempt is no longer remembered is repeated, which is harmless. */
const MAX_ATTEMPTS = 100_000;

/** Lists the conversations that a deleted conversation may have had with these colleagues, with others, and for its jobs. */
export function erasuresOf(
  { deletedAt = Number.MAX_SAFE_INTEGER, colleagues = [], deletedJobs: jobs }: OwnedLog["state"],
  command: string,
  team: readonly string[],
): Erasure[] {
  const [since, upTo] = [Date.now(), deletedAt - 1];
  const asked = Array.from(new Set([...team, ...colleagues]), (colleague) => ({
    command,
    since,
    colleague,
    upTo,
  }));
  return jobs ? [...asked, { command, since, jobs }] : asked;
}

/** Passes the deletions and the stored stops of a conversation on to other assistants, at once or when those have a host again. */
export class Erasures {
  readonly #mesh: Mesh;
  readonly #home: string;
  readonly #attempts = new BoundedMap<string, "running" | "failed" | "done">(MAX_ATTEMPTS);

  constructor(mesh: Mesh, home: string) {
    this.#mesh = mesh;
    this.#home = home;
  }

  /** Resolves with the erasures that are still pending, for the owner to store. */
  async begin(thread: string, erasures: readonly Erasure[]): Promise<Erasure[]> {
    const parts = erasures.map((one) => this.#unlessDone(one, this.#erase(one, thread)));
    return (await Promise.all(parts)).flat();
  }

  /** Drops the erasures that have succeeded or are too old, and retries the others beside the conversation. */
  review(log: Pick<OwnedLog, "state" | "add">, thread: string, now: number): void {
    const { erasures = [] } = log.state;
    if (erasures.length === 0 || now < nextReview(log.state)) return;
    const pending = erasures.filter((one) => this.#retry(one, thread, now));
    if (pending.length < erasures.length) log.add(ERASURES.of(pending));
  }

  async #erase(erasure: Erasure, thread: string): Promise<void> {
    const [mesh, home] = [this.#mesh, this.#home];
    if ("jobs" in erasure) return deleteJobs(mesh, thread, erasure.jobs);
    const child = askedBy(mesh, { home, thread }, erasure.colleague);
    return "asked" in erasure ? stopAsked(child, erasure.asked) : deleteColleague(child, erasure);
  }

  async #unlessDone(erasure: Erasure, deleting: Promise<void>): Promise<Erasure[]> {
    try {
      await raceSignal(deleting, AbortSignal.timeout(DELETE_MS));
      return [];
    } catch (error) {
      if (isPermanent(error)) throw error;
      return [erasure];
    }
  }

  /** Returns false if the erasure needs no further review. */
  #retry(erasure: Erasure, thread: string, now: number): boolean {
    const [mesh, home, attempts] = [this.#mesh, this.#home, this.#attempts];
    const key = JSON.stringify([thread, erasure.command, erasure.colleague]);
    const last = attempts.get(key);
    if (last === "running") return true;
    attempts.delete(key);
    if (last === "done") return false;
    const fields = { assistant: home, conversation: thread };
    const [undone, remedy] =
      "asked" in erasure
        ? ["ended its work for a stopped turn", "Serve it"]
        : [
            "erased its part of a deleted conversation",
            "Serve it, and delete the conversation again",
          ];
    const problem = `${erasure.colleague ?? "the assistant of a job"} has not ${undone}`;
    if (last === "failed" && now - erasure.since > REMOVED_MS) {
      mesh.log.error(fields, `${problem} for 30 days. ${remedy}.`);
      return false;
    }
    attempts.set(key, "running");
    this.#erase(erasure, thread).then(
      () => attempts.set(key, "done"),
      (err: unknown) => {
        attempts.set(key, isMeshError(err, "FORGOTTEN") ? "done" : "failed");
        if (last === undefined && !mesh.closed) mesh.log.warn({ ...fields, err }, `${problem} yet`);
      },
    );
    return true;
  }
}
