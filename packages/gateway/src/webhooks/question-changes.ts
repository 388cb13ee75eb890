import { hash } from "node:crypto";
import { ignoring } from "@plexus/core";
import type { Question } from "@plexus/mesh";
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
const MAX_CHAT_TEXT = 1_900;
/** Discord's flag for a message without previews of links. */
const SUPPRESS_EMBEDS = 4;

/** Yields the differences between the inbox and the state that a webhook has already received. */
export async function* questionChanges(
  inbox: CallerInbox,
  { questions: filter, told: known = {}, format }: Webhook,
): AsyncGenerator<QuestionChange> {
  const { questions } = await inbox.list({ ...filter, limit: MAX_FOLLOWED, brief: true });
  const message = (event: string, question: Question, count: number) => ({
    what: `${question.id} ${count} ${event}`,
    body: bodyOf(event, question, format),
  });
  const open = new Set(questions.map(({ id }) => id));
  for (const [id, [count]] of Object.entries(known)) {
    if (open.has(id)) continue;
    const question = await inbox.get(id, { brief: true }).catch(ignoring("NO_QUESTION"));
    yield question && question.state !== "open"
      ? { id, message: message(question.state, question, count + 1) }
      : { id };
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
    const event = before ? changeOf(before, told) : "asked";
    if (event) yield { id, told, message: message(event, question, told[0]) };
  }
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
