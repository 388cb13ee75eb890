import { currentWork } from "@plexus/core";
import type { Note, Notes } from "../durable/questions/notes.ts";
import { OpenTask } from "./open-task.ts";

/**
 * Lets the handlers that are tried on open work use the real inbox, whose rules then decide about
 * their questions. A change is computed but not stored. A handler stops where it would ask or wait.
 */
export function pretendInbox(notes: Notes): void {
  const refresh = notes.refresh.bind(notes);
  notes.refresh = () => tried()?.reading(refresh()) ?? refresh();
  notes.refreshOne = () => notes.refresh();

  notes.watch = (id) => {
    tried()?.followed.add(`question-${id}`);
    return tried()?.stop({ at: "wait" }) ?? Promise.resolve(() => undefined);
  };

  notes.update = async (id, change) => {
    await notes.refresh();
    const before = notes.of(id) ?? { id, at: 0 };
    const after = { ...before, ...change(before) };
    await stopIfAsked([after]);
    return after;
  };

  notes.updateVersions = async (first, change) => {
    await notes.refresh();
    const result = change(notes.versionsOf(first));
    await stopIfAsked(result.changed);
    return result;
  };

  /** Never settles if one of these records would put a question into the inbox. */
  async function stopIfAsked(changed: readonly Note[]): Promise<void> {
    const asked = changed.find((note) => isOpen(note) && !isOpen(notes.of(note.id)));
    if (asked === undefined) return;
    tried()?.followed.delete(`question-${asked.id}`);
    await tried()?.stop({ at: "question" });
  }
}

function isOpen(note: Note | undefined): boolean {
  return note?.asked !== undefined && !note.closed;
}

function tried(): OpenTask | undefined {
  const { task } = currentWork();
  return task instanceof OpenTask ? task : undefined;
}
