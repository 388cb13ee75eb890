import { hash } from "node:crypto";
import { ignoring } from "@plexus/core";
import type { Question, QuestionList } from "@plexus/mesh";
import type { CallerInbox } from "../facade/inbox.ts";
import type { DeliveredState, Webhook } from "./webhook.ts";

interface QuestionChange {
  readonly id: string;
  /** The state of the question that the webhook's receiver has after this notification. Undefined if it need not be tracked any more. */
  readonly told?: DeliveredState;
  /** The notification to send. `what` identifies it, and is the same in every retry. */
  readonly message?: { readonly what: string; readonly body: unknown };
}

/** Maximum open questions that a webhook follows. Older questions beyond that are delivered once newer ones have closed. */
const MAX_FOLLOWED = 500;
/** A closing may be stored this long after its time, which another machine's clock has given. */
export const LATE_MS = 10_000;
const MAX_CHAT_TEXT = 1_900;
/** Discord's flag for a message without previews of links. */
const SUPPRESS_EMBEDS = 4;

/** Yields the differences between the inbox and the state that a webhook has already received. */
export async function* questionChanges(
  inbox: CallerInbox,
  { questions: filter, told: known = {}, since = Date.now(), format }: Webhook,
): AsyncGenerator<QuestionChange> {
  const { questions } = await inbox.list({ ...filter, limit: MAX_FOLLOWED, brief: true });
  const message = (event: string, question: Question, count: number) => ({
    what: `${question.id} ${count} ${event}`,
    body: bodyOf(event, question, format),
  });
  const open = new Set(questions.map(({ id }) => id));
  const closed = await closedSince(inbox, filter, since);
  for (const [id, before] of Object.entries(known)) {
    if (open.has(id) || closed.has(id)) continue;
    const isOpen = before[4] === undefined;
    const question =
      isOpen && (await inbox.get(id, { brief: true }).catch(ignoring("NO_QUESTION")));
    if (question && question.state !== "open") closed.set(id, question);
    else if (isOpen || before[4] < since) yield { id };
  }
  for (const question of [...closed.values()].toReversed()) {
    const { id, state, closedAt = 0 } = question;
    if (open.has(id) || known[id]?.[4] !== undefined) continue;
    const count = (known[id]?.[0] ?? 0) + 1;
    yield { id, told: [count, 0, "", "", closedAt], message: message(state, question, count) };
  }
  for (const question of questions.toReversed()) {
    const { id, reminders, to, claim } = question;
    const before = known[id];
    const told: DeliveredState = [
      (before?.[0] ?? 0) + 1,
      reminders,
      mark(to.join("\n")),
      mark(claim?.by),
    ];
    const event = before && before[4] === undefined ? changeOf(before, told) : "asked";
    if (event) yield { id, told, message: message(event, question, told[0]) };
  }
}

/** Also finds the questions that have opened and closed between two reads. The newest come first. */
async function closedSince(inbox: CallerInbox, filter: Webhook["questions"], since: number) {
  const closed = new Map<string, Question>();
  for (let cursor: string | undefined = "~"; cursor !== undefined;) {
    const page: QuestionList = await inbox.list({
      ...filter,
      state: "closed",
      cursor,
      brief: true,
    });
    const recent = page.questions.filter(({ closedAt = 0 }) => closedAt >= since);
    for (const question of recent) closed.set(question.id, question);
    cursor = recent.length === page.questions.length ? page.next : undefined;
  }
  return closed;
}

const mark = (text = ""): string => text && hash("sha256", text).slice(0, 6);

function changeOf(
  [, reminders, to, claim]: DeliveredState,
  now: DeliveredState,
): string | undefined {
  if (now[2] !== to) return "delegated";
  if (now[3] !== claim) return now[3] ? "claimed" : "released";
  return now[1] === reminders ? undefined : "reminded";
}

/** Builds a notification's body. A customer or a model may have written the question, so a chat gets plain text. */
function bodyOf(event: string, question: Question, format: string | undefined): unknown {
  const { id, from, state, to, claim, by = claim?.by, answer } = question;
  const people = by ? ` by ${by}` : to.length > 0 ? `, for ${to.join(", ")}` : "";
  const last = state === "open" ? `plexus inbox show ${id}` : (JSON.stringify(answer) ?? "");
  const text = `Question of ${from}, ${event}${people}: ${question.text}\n${last}`
    .trim()
    .slice(0, MAX_CHAT_TEXT)
    .toWellFormed();
  if (format === "discord")
    return { content: forDiscord(text), allowed_mentions: { parse: [] }, flags: SUPPRESS_EMBEDS };
  if (format === "slack")
    return {
      text: text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;"),
      mrkdwn: false,
    };
  return { type: `question.${event}`, text, data: question };
}

/** Escapes Markdown, mentions, addresses and lists. The escapes count toward Discord's limit. */
function forDiscord(text: string): string {
  const escaped = text.replaceAll(/[\\*_~`|<>#@[\]()-]|:(?=\S)|(?<=\d)\.(?= )/g, "\\$&");
  return escaped.slice(0, MAX_CHAT_TEXT).toWellFormed();
}
