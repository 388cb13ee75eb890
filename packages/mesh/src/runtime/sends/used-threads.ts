// An execution that ends without a result notes the threads of graphs and assistants to which it
// has sent. A prune spares these, because only they can recognize the work's repeated sends.
import {
  escapeKey,
  fingerprint,
  noteId,
  writeName,
  type AwaitedResult,
  type AwaitedResults,
} from "@plexus/core";

async function note(id: string): Promise<AwaitedResult> {
  return { ids: [id], version: 0, isFailure: false, copy: async () => true };
}

export function noteThread(entity: string, thread: string, records?: AwaitedResults): void {
  records?.add(entity, () => note(noteId("uses", entity)));
  // A hash stands for the thread, whose name may be that of a person.
  records?.add(`${entity} ${thread}`, () => note(noteId("thread", fingerprint(escapeKey(thread)))));
}

/** The name of the record that all work has which has noted a thread of this entity. */
export function usesRecord(entity: string): string {
  return writeName({ kind: "result", version: 0, ids: [noteId("uses", entity)] });
}
