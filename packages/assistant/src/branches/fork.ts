import {
  MeshError,
  canceledError,
  referenceOf,
  type Attachment,
  type ConversationEntry,
  type FileReference,
} from "@plexus/core";
import { branchBackwards, entriesAt, type Placed, type StoredLog } from "../client/backwards.ts";
import { readHostState } from "../files/fold.ts";
import { filesIn, mapFiles, mapHolders } from "../files/holders.ts";
import type { OwnedLog } from "../host/owned-log.ts";
import { Abandoned, BRANCH, WITHHELD, branchOf } from "../log/branch.ts";
import { detailsNote, detailsOf } from "../log/details.ts";
import { JOBS, jobsNote } from "../log/jobs.ts";
import { withOwnShow } from "../log/shown.ts";
import { readState, type ConversationState } from "../log/state.ts";
import { cutBefore, cutBehind, findMessage, notesOf, outcomesBehind, withdrawn } from "./cut.ts";
import { fateOf, handle, type EntryHandlers } from "../log/fates.ts";
import { CopiedJobs } from "./copied-jobs.ts";
import { abandonedRange } from "./kept.ts";

const COPIED =
  "The question stays open in the conversation from which this one was copied, and the call may still run there.";

/** Plans the copy of a conversation's current branch, up to a message or to its end. Throws `INVALID_INPUT`. */
export async function forkOf(source: StoredLog, before: string | undefined) {
  const stored = await source.store.read(source.thread);
  const state = readHostState(stored);
  const { lastTurn, title, copying, deletedAt, origin } = state;
  if (copying || (title === undefined && lastTurn === undefined))
    throw new MeshError(
      "INVALID_INPUT",
      "The conversation has no messages, so it cannot be forked.",
    );
  const last = stored.records.at(-1)?.position ?? stored.snapshot!.position;
  const cut = await (before === undefined
    ? cutBehind(source, last)
    : cutBefore(source, await findMessage(source, before), last));
  const outcomes = await outcomesBehind(source, cut, last);

  const abandoned = new Abandoned();
  // The copy needs no later question of a job, because an open job stays with the source.
  abandoned.add(abandonedRange({ ...state, questions: [] }, cut, outcomes));
  const jobs = new CopiedJobs(source, state);
  /** The log positions to copy, grouped by segment (the entries after one snapshot). Rereading each segment keeps files out of memory. */
  const batches = new Map<number, Set<number>>();
  for await (const entry of branchBackwards(source, last, abandoned)) {
    const { event, position, batchEnd } = entry;
    jobs.index(entry);
    if (fateOf(event)?.fork !== "omitted")
      batches.set(batchEnd, (batches.get(batchEnd) ?? new Set<number>()).add(position));
  }

  async function* writes(log: OwnedLog) {
    const files = new Map<string, FileReference>();
    const add = (entry: ConversationEntry): void => {
      const added = log.add(withOwnShow(entry));
      for (const one of filesIn(added).flatMap((file) => referenceOf(file) ?? []))
        files.set(one.digest, one);
    };
    const copy = ({ event, position }: Placed): void => {
      const rewrites: EntryHandlers<{ fork: "rewritten" }, ConversationEntry[]> = {
        branch: (entry) => [
          BRANCH.of(relocated(BRANCH.in(entry)!, files)),
          ...jobs.readBefore(position, log.state),
        ],
        report: (entry) => [relocated(entry, files)],
        job: (entry) => jobs.rewrite(entry),
        jobs(entry) {
          const { closed, rewound, abandoned: ofEdit } = JOBS.in(entry)!;
          return (closed ?? rewound ?? ofEdit) === undefined ? [entry] : [];
        },
      };
      (handle(rewrites, event) ?? [event]).forEach(add);
    };
    for (const [upTo, wanted] of [...batches].toReversed()) {
      const { entries } = await entriesAt(source, upTo);
      const copied = entries.filter(({ position }) => wanted.has(position));
      await jobs.load(copied);
      yield () => copied.forEach(copy);
    }
    const now = await source.store.read(source.thread);
    if (readState(now).deletedAt !== deletedAt || (!now.snapshot && now.records.length === 0))
      throw canceledError("The conversation was deleted while it was forked.");
    yield () => {
      const closed = log.state.questions.map((question) => ({
        ...withdrawn(question, COPIED),
        question,
      }));
      for (const { question, ...answer } of closed) {
        add(answer);
        // A page shows the form of a tool that the user answers until the call has a result.
        const { id, turn, call, outputSchema } = question;
        const result = { turn, call, question: id, output: COPIED, failed: true, ms: 0 } as const;
        if (outputSchema) add({ type: "tool-result", ...result });
      }
      // A fork runs no turn, so the messages that were waiting join the history.
      const waiting = cut.state.waiting.filter((one) => one.type === "message");
      const notes = [...outcomes.notes, ...notesOf([...closed, ...waiting], [])];
      if (state.jobs) add(jobsNote({ count: state.jobs.count }));
      const branch = { ...branchOf(cut.state), waiting: [] };
      branch.messages.push(...notes);
      if (notes.length > 0) delete branch[WITHHELD];
      add(BRANCH.of(relocated(branch, files)));
      jobs.readBefore(cut.position, log.state).forEach(add);
      if (cut.end) add(cut.end);
      detailsFor(log.state, state).forEach(add);
    };
  }
  return { writes, budgetOf: origin?.budgetOf ?? source.thread };
}

/** The entries that give a copy its source's current title and metadata. Metadata that was set on the copy's id stays. */
function detailsFor(copy: ConversationState, source: ConversationState): ConversationEntry[] {
  const { isTitled, metadata } = detailsOf(source);
  const entries: ConversationEntry[] = [];
  if (isTitled && copy.title !== undefined)
    entries.push({ type: "title", title: source.title!, command: "forked title" });
  if (metadata && !detailsOf(copy).metadata)
    entries.push(detailsNote({ metadata, command: "forked metadata" }));
  return entries;
}

/** Points the references of a branch or an entry at the copies of their files. Position 0 marks a file that is missing. */
function relocated<T>(value: T, copies: ReadonlyMap<string, FileReference>): T {
  const move = (file: Attachment): Attachment => {
    const old = referenceOf(file);
    if (old === undefined) return file;
    return {
      ...file,
      stored: copies.get(old.digest) ?? { ...old, at: 0 },
    } as unknown as Attachment;
  };
  return mapHolders(value, (holder) => mapFiles(holder, move));
}
