import { escapeKey, forTenant } from "@plexus/core";
import type { Buckets } from "../../data/state/bucket.ts";
import { FORGOTTEN } from "../../durable/questions/note.ts";
import { Notes, QUESTION_BUCKET } from "../../durable/questions/notes.ts";
import type { Schedule } from "../../durable/schedules/schedule.ts";

/** The part of `mesh.schedules` that forgetting uses. */
interface Schedules {
  list(): Promise<Schedule[]>;
  pause(name: string): Promise<unknown>;
  remove(name: string): Promise<unknown>;
}

/** A tenant's work may forget a person too, and must not miss a schedule that others have set. */
const inAllTenants = <T>(work: () => T): T => forTenant(undefined, work);

/** Finds and removes the plaintext records that name an id in their `about` field: schedules, and questions asked by programs. */
export class Mentions {
  readonly #schedules: Schedules;
  readonly #notes: Notes;

  constructor(schedules: Schedules, buckets: Buckets) {
    this.#schedules = schedules;
    this.#notes = new Notes(buckets.own(QUESTION_BUCKET, {}));
  }

  async schedules(id: string): Promise<Schedule[]> {
    return (await inAllTenants(() => this.#schedules.list())).filter(({ about }) => about === id);
  }

  async pause(schedule: string): Promise<void> {
    await inAllTenants(() => this.#schedules.pause(schedule));
  }

  async remove(schedule: string): Promise<void> {
    await inAllTenants(() => this.#schedules.remove(schedule));
  }

  /** The ids of the questions about an id, grouped by asker. */
  async questions(id: string): Promise<Map<string, string[]>> {
    await this.#notes.refresh();
    const own = this.#notes.all.filter(({ about }) => about === escapeKey(id));
    const groups = Map.groupBy(own, ({ asked }) => asked!.from);
    return new Map(Array.from(groups, ([from, notes]) => [from, notes.map((note) => note.id)]));
  }

  /** Replaces a question with an empty, withdrawn one, so that the program that waits for it learns that it has ended. */
  async blank(question: string): Promise<void> {
    await this.#notes.update(
      question,
      ({ asked }) =>
        asked && {
          asked: { from: asked.from, askedAt: asked.askedAt, value: FORGOTTEN, schema: {} },
          closed: { state: "withdrawn", at: Date.now() },
          to: [],
          about: undefined,
          expiry: undefined,
          problem: undefined,
        },
    );
  }
}
