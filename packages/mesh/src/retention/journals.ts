import { MeshError } from "@plexus/core";
import { isFull, type Pass, type Tally } from "./pass.ts";

/** Deletes the old events of a journal, provided that its stored projections and named followers have read past them. */
export async function pruneJournal(
  pass: Pass,
  journal: string,
  ageMs: number,
  tally: Tally,
): Promise<void> {
  if (journal.startsWith("langgraph-")) {
    const text =
      "New checkpoints of LangGraph.js build on old events. Delete whole threads, with deleteThread().";
    throw new MeshError("INVALID_INPUT", text);
  }
  const { services, compactions } = pass.session.journals;
  const stream = services.store.stream(journal);
  const aged = await pass.aged(stream, ageMs);
  if (aged === undefined || aged.bytes === 0) return;
  const upTo = await pass.lastOld(stream, aged);
  if (upTo < aged.first) return;
  const source = { id: `j.${journal}`, title: `Journal ${journal}` };
  const subject = pass.runtime.subjects.journal(journal, "*");
  const purge = async (): Promise<void> => {
    tally.deleted += await pass.purge(stream, subject, upTo);
  };
  await compactions.assertReadersPassed(source, upTo + 1);
  if (pass.dryRun) {
    for await (const { sequence } of pass.messages(stream, subject)) {
      if (sequence > upTo) break;
      tally.deleted++;
    }
  } else {
    await compactions.compact(source, upTo + 1, purge).catch(async (error: unknown) => {
      if (!isFull(error)) throw error;
      // Recording the compaction needs room too, so purge first and then record.
      await purge();
      await compactions.compact(source, upTo + 1, purge);
    });
  }
  tally.bytes = tally.deleted * aged.bytes;
}
