import type { Dependent, Note, Notes } from "./notes.ts";

/** A question with more dependents stays open, like a posted one, so that its record stays small. */
const MAX_DEPENDENTS = 100;

/** The questions that this process is detaching, which the end of their turn must not withdraw. */
const detaching = new Set<string>();

/** The change to a question that is asked again. Without a dependent, it outlives all work. */
export function withDependent(note: Note, added: Dependent | undefined): Partial<Note> | undefined {
  if (note.closed || !note.dependents) return undefined;
  const others = note.dependents.filter(({ work }) => work !== added?.work);
  return { dependents: added && others.length < MAX_DEPENDENTS ? [...others, added] : undefined };
}

/** The change that keeps a record for work that waits. Too many readers keep it for 30 days. */
export function withReader({ readers = [] }: Note, work: string): Partial<Note> | undefined {
  const added = readers.length < MAX_DEPENDENTS ? work : "*";
  return readers.includes(work) || readers.includes("*")
    ? undefined
    : { readers: [...readers, added] };
}

/** Lets the inbox drop a record once its last reader has ended. */
export function removeReader(notes: Notes, id: string, work: string): Promise<Note> {
  return notes.update(id, ({ readers }) =>
    readers?.includes(work) ? { readers: readers.filter((one) => one !== work) } : undefined,
  );
}

/** Makes a question outlive all work, like a posted one. */
export function detach(notes: Notes, id: string): Promise<Note> {
  detaching.add(id);
  return notes
    .update(id, (note) => withDependent(note, undefined))
    .finally(() => detaching.delete(id));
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

/** Removes a run or turn from all its questions. Its host does not know what earlier hosts asked. */
export async function removeFromAll(notes: Notes, id: string, how: string): Promise<void> {
  const hasEnded = ({ work, run }: Dependent) => work === id || run === id;
  await notes.refresh();
  for (const note of notes.all)
    if (note.dependents?.some(hasEnded) && !detaching.has(note.id))
      await removeDependent(notes, note.id, hasEnded, how);
}
