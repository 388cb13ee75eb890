import type { StoredBucket } from "../../data/state/bucket.ts";
import { Notes, QUESTION_BUCKET, type Dependent, type Note } from "./notes.ts";

/** A question with more dependents stays open, like a posted one, so that its record stays small. */
const MAX_DEPENDENTS = 100;

/** The change to a question that is asked again. Without a dependent, it outlives all work. */
export function withDependent(note: Note, added: Dependent | undefined): Partial<Note> | undefined {
  if (note.closed || !note.dependents) return undefined;
  const others = note.dependents.filter(({ work }) => work !== added?.work);
  return { dependents: added && others.length < MAX_DEPENDENTS ? [...others, added] : undefined };
}

/** Removes work that has ended from a question, and withdraws the question if none is left. */
export function removeDependent(
  notes: Notes,
  id: string,
  hasEnded: (dependent: Dependent) => boolean,
  how: string,
): Promise<Note> {
  return notes.update(id, (note) => {
    const hasExpired = note.expiry !== undefined && note.expiry.at <= Date.now();
    if (note.closed || hasExpired || !note.dependents?.some(hasEnded)) return undefined;
    const dependents = note.dependents.filter((one) => !hasEnded(one));
    if (dependents.length > 0) return { dependents };
    const abandoned = `The work that asked it ${how}.`;
    return { dependents, abandoned, closed: { state: "withdrawn", at: Date.now() } };
  });
}

/** Removes a canceled task from its question. The canceler does this, as the task may have no host. */
export function cancelDependent(
  buckets: { own(name: string, options: object): StoredBucket },
  id: string,
  task: string,
) {
  const notes = new Notes(buckets.own(QUESTION_BUCKET, {}));
  return removeDependent(notes, id, ({ work }) => work === task, "was canceled");
}
