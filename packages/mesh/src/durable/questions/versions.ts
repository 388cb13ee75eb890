// Decides what asking under a known key does. A changed question is a new version with its own id,
// so that an answer to the earlier id never counts for it.
import { randomBytes } from "node:crypto";
import { MeshError, fingerprint, quote } from "@plexus/core";
import { problemOf } from "../../base/json-schema-problem.ts";
import { withDependent } from "./dependents.ts";
import { FORGOTTEN, type Dependent, type Note } from "./note.ts";
import { droppedPrint, wasAskedAs } from "./retention.ts";

/** Why an earlier version has left the inbox. */
export const REPLACED = "The work that asked it has asked a changed question in its place.";
const CHANGED =
  "The question has changed since it was answered, so the answer does not count for it.";
const REOPENED = { closed: undefined, abandoned: undefined, claim: undefined, problem: undefined };
const MAX_ANSWERS = 3;

/** The parts of a question that a deploy may change. `value` is JSON, and `schema` a JSON Schema. */
interface QuestionContent {
  readonly value: unknown;
  readonly schema: unknown;
  readonly to: readonly string[];
}

/** One call of `ask` or `post`. */
export interface Request {
  readonly key: string;
  /** The id of the key's first version. */
  readonly first: string;
  /** The record of the question if it is new. */
  readonly fresh: Omit<Note, "id" | "at"> & Required<Pick<Note, "asked" | "to">>;
  readonly dependent: Dependent | undefined;
  /** The id of the stored work that asks. It may replace what its earlier executions have asked. */
  readonly changer: string | undefined;
}

/** The asked question, and the records to write. With `failure`, nothing is asked. */
export type Posting =
  | { readonly note: Note; readonly changed: readonly Note[]; readonly replaces?: Note }
  | { readonly failure: MeshError; readonly changed: readonly Note[] };

/**
 * True if a stored question is not the one that is asked now.
 * @param comparesTerms true if another schema or other recipients count too, and not only other words
 */
function questionDiffers(note: Note, now: QuestionContent, comparesTerms: boolean): boolean {
  if (!wasAskedAs(note.asked!.value, now.value)) return true;
  return comparesTerms && (hasOtherSchema(note, now.schema) || hasOtherPeople(note, now.to));
}

/** An answer that has been given counts under each schema that accepts it. */
function hasOtherSchema({ asked, closed, abandoned }: Note, schema: unknown): boolean {
  if (closed === undefined || abandoned) return !isSame(asked!.schema, schema);
  return closed.answer !== undefined && problemOf(schema, closed.answer) !== undefined;
}

/** A delegation has overwritten the recipients that were asked for, and stays in force. */
function hasOtherPeople({ to = [], delegatedBy }: Note, people: readonly string[]): boolean {
  return delegatedBy === undefined && !isSame(to.toSorted(), people.toSorted());
}

/** Finds, reopens or adds the asked version among those of a key, and withdraws what it replaces. */
export function post(versions: readonly Note[], request: Request): Posting {
  const { key, first, fresh, changer } = request;
  const added = (id: string): Note => ({ ...fresh, id, at: 0, ...(id !== first && { first }) });
  if (versions.length === 0) return { note: added(first), changed: [added(first)] };
  const own = changer ? versions.filter((one) => isAskedBy(one, changer)) : [];
  const content = { ...fresh.asked, to: fresh.to };
  const comparesTerms = own.length > 0;
  const same = versions
    .filter((one) => !questionDiffers(one, content, comparesTerms))
    .toSorted((a, b) => Number(a.abandoned === REPLACED) - Number(b.abandoned === REPLACED))[0];
  const earlier = own.filter((one) => one !== same);
  const left = earlier.flatMap((one) => leave(one, changer!) ?? []);
  if (same) {
    const change = askAgain(same, earlier, request);
    const note = { ...same, ...change };
    return { note, changed: change ? [note, ...left] : left };
  }
  if (earlier.length === 0) {
    const text = `The key ${quote(key)} was used for another question. Ask that again, or use a new key.`;
    return { failure: new MeshError("CONFLICT", text, { retryable: false }), changed: [] };
  }
  const wasted = earlier.filter((one) => hasAnswer(one) && one.readers?.includes(changer!));
  if (wasted.length >= MAX_ANSWERS) return neverTheSame(wasted, request);
  // The same last two digits put all versions into one shard, where one write changes them all.
  const id = randomBytes(7).toString("hex") + first.slice(-2);
  const note = { ...added(id), problem: earlier.some(hasAnswer) ? CHANGED : undefined };
  return { note, changed: [note, ...left], replaces: earlier[0]! };
}

function isAskedBy({ asked, dependents }: Note, work: string): boolean {
  if (asked!.value === FORGOTTEN) return false;
  return asked!.task === work || dependents?.some((one) => one.work === work) === true;
}

function askAgain(
  note: Note,
  others: readonly Note[],
  { fresh, dependent }: Request,
): Partial<Note> | undefined {
  if (note.abandoned) return { ...fresh, ...REOPENED };
  // After a rollback, an old yes must not outweigh the no that a later version has got.
  if (others.some((other) => overrules(other, note)))
    return { ...fresh, ...REOPENED, problem: CHANGED };
  const change = withDependent(note, dependent);
  // The asker's schema may refuse the answer, and the question is then shown again.
  const hasBody = droppedPrint(note.asked!.value) === undefined;
  return hasBody ? change : { ...change, asked: { ...note.asked!, value: fresh.asked.value } };
}

function overrules({ closed: later }: Note, { closed }: Note): boolean {
  if (later?.state !== "answered" || closed?.state !== "answered") return false;
  return later.at > closed.at && !isSame(later.answer, closed.answer);
}

/** Takes work off an open version, and withdraws that unless other work waits for it. */
function leave(note: Note, work: string): Note | undefined {
  if (note.closed) return undefined;
  const hasOtherReader = note.readers?.some((one) => one !== work);
  if (!note.dependents && hasOtherReader) return undefined;
  const dependents = note.dependents?.filter((one) => one.work !== work) ?? [];
  if (dependents.length > 0) return { ...note, dependents };
  const closed = { state: "withdrawn", at: Date.now() } as const;
  return { ...note, dependents, abandoned: REPLACED, closed };
}

/** Fails the work, and resets its count of answers for the retry of its dead letter. */
function neverTheSame(wasted: readonly Note[], { key, changer }: Request): Posting {
  const text = `The question with the key ${quote(key)} has changed after each of ${wasted.length} answers. An answer counts only for the question that was shown. Compute what varies, such as the time, in an effect, and ask with its result.`;
  const changed = wasted.map((note) => ({
    ...note,
    readers: note.readers!.filter((one) => one !== changer),
  }));
  return { failure: new MeshError("INVALID_CONTRACT", text, { retryable: false }), changed };
}

function hasAnswer({ closed, abandoned, expiry }: Note): boolean {
  return closed ? !abandoned : (expiry?.at ?? Infinity) <= Date.now();
}

function isSame(one: unknown, other: unknown): boolean {
  return fingerprint(one) === fingerprint(other);
}
