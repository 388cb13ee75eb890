import { hash } from "node:crypto";
import { createSubjects, type Subjects } from "@plexus/core";
import type { Link } from "../connection/link.ts";
import { LazyStore } from "./lazy-store.ts";

/** How long the ids that publishers state are remembered, unless a topic states its `dedupe`. */
export const ID_MEMORY_MS = 86_400_000;
const NS_PER_MS = 1_000_000;

/** The stream with one record for each id that a sender has stated, of an event or a command. */
export class IdStore extends LazyStore {
  readonly stream: string;
  readonly #subjects: Subjects;

  constructor(link: Link, mesh: string) {
    super(link);
    this.stream = `${mesh}-ids`;
    this.#subjects = createSubjects(mesh);
  }

  /**
   * The subject of an id's record. It has a hash, because all publishers may read the stream.
   * @param topic the name of a topic, or `=` and that of an entity
   */
  subject(topic: string, id: string): string {
    return this.#subjects.statedId(topic.replaceAll(".", "+"), digest(id));
  }

  protected async make(): Promise<void> {
    await this.streams.make({
      name: this.stream,
      subjects: [`${this.#subjects.mesh}.id.>`],
      max_age: ID_MEMORY_MS * NS_PER_MS,
      max_msgs_per_subject: 1,
      allow_atomic: true,
    });
  }
}

/** 132 bits of a text's hash. */
export function digest(text: string): string {
  return hash("sha256", text, "base64url").slice(0, 22);
}
