import { findOnAnyBranch } from "../client/backwards.ts";
import type { Conversation } from "../client/conversation.ts";
import { userParts } from "../formats/to-ui.ts";
import { readState } from "../log/state.ts";
import { outOfStep, unexplainedCut } from "./ui-doubts.ts";
import { textIn, type PageList } from "./ui-request.ts";

/* Compares the list of a page with the stored conversation. Nothing of the list is stored, so a page can choose a branch but not write one. */

/** A message of the user, or a turn, on the current branch. */
interface Stored {
  readonly id: string;
  /** A `wake-up` is the turn of a job's result or of a reminder. */
  kind: "message" | "answer" | "regeneration" | "wake-up";
  readonly inputs?: readonly string[];
  /** The text of a message, or of a completed turn. */
  readonly text: string | undefined;
}

/**
 * Brings the conversation to the branch that a page shows before the message `id`, or throws `CONFLICT`. Returns the id of the stored
 * message that this one has to replace, if there is one.
 * @param mayBeAbandoned true if the message itself may be on another branch, as when the page regenerates its answer
 */
export async function alignWithPage(
  chat: Conversation,
  id: string,
  { earlier, isListed, isStrict, isWhole, seen }: PageList,
  mayBeAbandoned: boolean,
  comparedAt: number | undefined,
): Promise<string | undefined> {
  if (earlier.length === 0 && !isWhole && !mayBeAbandoned) return undefined;
  const shown = new Set(earlier.map((one) => one.id));
  const { branch, hasMessage, turns } = await branchUntil(chat, id, earlier);
  const shared = branch.findIndex((one) => shown.has(one.id));
  const anchor = branch[shared];
  const later = shared < 0 ? branch : branch.slice(0, shared);
  const messages = later.filter(isMessage);
  const compared = branch.slice(later.length, branch.findLastIndex((one) => shown.has(one.id)) + 1);
  if (compared.some((one) => isMessage(one) && !shown.has(one.id))) throw outOfStep();

  /** Checks the part of the branch that the model will read. */
  function checkKept(kept: readonly Stored[]): undefined {
    const missing = missingAnswers(kept, shown);
    if (anchor && missing.some((one) => seen?.has(one))) throw outOfStep();
    const texts = new Map(kept.filter(isMessage).map((one) => [one.id, one.text]));
    const isChanged = earlier.some(
      (one) => one.text && one.text !== (texts.get(one.id) ?? one.text),
    );
    const differs = isChanged || missing.length > 0 || messages.some((one) => texts.has(one.id));
    if (differs && isStrict && isListed) throw outOfStep();
  }
  const current = [...later, ...compared];
  if (hasMessage) return checkKept(current);

  const stored = new Set(branch.map((one) => one.id));
  const others = earlier.slice(earlier.findLastIndex((one) => stored.has(one.id)) + 1);
  const wanted = new Set([...others.map((one) => one.id), ...(mayBeAbandoned ? [id] : [])]);
  const { source } = chat;
  // Without an edit there is no other branch, so an id that only the page has costs no read of the whole log.
  const mayBeStored =
    wanted.size > 0 &&
    (!wanted.isDisjointFrom(turns) ||
      readState(await source.viewed(source.store.read(source.thread))).edits);
  const abandoned = mayBeStored ? await source.viewed(findOnAnyBranch(source, wanted)) : undefined;
  // A greeting and a refused message exist only on the page. An answered message must be stored.
  const hasExchange = others.some((one, at) => one.isUser && others[at + 1]?.isUser === false);
  if (!abandoned && hasExchange && (isWhole || others.some((one) => one.wasStored)))
    throw outOfStep();

  const answers = later.slice(later.findLastIndex(isMessage) + 1);
  // A regeneration after a wake-up that the page has missed replaces nothing that the page shows.
  const rewritten = answers
    .slice(answers.findLastIndex(({ kind }) => kind === "wake-up") + 1)
    .find(({ kind }) => kind === "regeneration");
  const target =
    abandoned?.id ?? (rewritten && anchor?.kind !== "message" ? anchor?.id : undefined);
  if (target === undefined && (messages.length === 0 || (!anchor && !isWhole)))
    return checkKept(current);

  // An edit and a stale tab post the same list. Only the page that has edited has seen the messages that it leaves out.
  const leaving = messages.length > 0 ? messages : rewritten ? [rewritten] : answers.slice(-1);
  if (!seen) throw unexplainedCut();
  if (!leaving.every((one) => seen.has(one.id))) throw outOfStep();
  if (target === undefined) {
    checkKept([...answers, ...compared]);
    return messages.at(-1)!.id;
  }
  const input = { to: target, replaces: later.at(-1)?.id ?? target, comparedAt };
  await source.sendCommand("switchBranch", input);
  return undefined;
}

/** The ids of the completed turns that answer a message of `branch`, and that the page shows in no version. */
function missingAnswers(branch: readonly Stored[], shown: ReadonlySet<string>): string[] {
  const messages = new Set(branch.filter(isMessage).map(({ id }) => id));
  const missing: string[] = [];
  let versions: Stored[] = [];
  for (const turn of branch.filter((one) => !isMessage(one))) {
    versions.push(turn);
    if (!turn.inputs?.some((input) => messages.has(input))) continue;
    const newest = versions.find(({ kind }) => kind === "regeneration") ?? turn;
    if (newest.text && !versions.some(({ id }) => shown.has(id))) missing.push(newest.id);
    versions = [];
  }
  return missing;
}

/** Reads the current branch back to the page's first message, newest first. If the message `id` is on it, only the part before counts. */
async function branchUntil(
  chat: Conversation,
  id: string,
  earlier: PageList["earlier"],
): Promise<{ branch: Stored[]; hasMessage: boolean; turns: ReadonlySet<string> }> {
  // The first message may be a greeting that only the page has.
  const firsts = new Set([earlier[0]?.id, earlier.find(({ isUser }) => isUser)?.id]);
  const branch: Stored[] = [];
  const texts = new Map<string, string | undefined>();
  /** The ids of the turns and of their inputs. */
  const turns = new Set<string>();
  let hasMessage = false;
  for await (const event of chat.backwards()) {
    if (event.type === "turn-end" && event.status === "completed") {
      texts.set(event.turn, event.text);
    } else if (event.type === "turn-start") {
      for (const one of [event.turn, ...event.inputs]) turns.add(one);
      const kind = event.regenerates ? "regeneration" : "answer";
      branch.push({
        id: event.continues ?? event.turn,
        kind,
        inputs: event.inputs,
        text: texts.get(event.turn),
      });
    } else if (event.type === "report") {
      const woken = branch.findLast(({ inputs }) => inputs?.includes(event.id));
      if (woken) woken.kind = "wake-up";
    } else if (event.type === "message" && event.id === id) {
      hasMessage = true;
      branch.length = 0;
      if (earlier.length === 0) break;
    } else if (event.type === "message") {
      branch.push({ id: event.id, kind: "message", text: textIn(userParts(event)) });
    }
    if (branch.length > 0 && firsts.has(branch.at(-1)!.id)) break;
  }
  return { branch, hasMessage, turns };
}

function isMessage({ kind }: Stored): boolean {
  return kind === "message";
}
