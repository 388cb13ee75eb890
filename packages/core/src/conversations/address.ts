import { MeshError, quote } from "../base/errors.ts";
import { jsonDigest } from "../json/canonical-json.ts";

/** The user and tenant that own a conversation. The same id under another user or tenant is a different conversation. */
export interface ConversationOwner {
  /** The id of the person or program that talks. Take it from your login, never from a request's body. */
  readonly user?: string | undefined;
  /** The tenant whose budgets pay for the conversation, and whose staff sees its questions. */
  readonly tenant?: string | undefined;
}

/** Identifies one conversation of an assistant. */
export interface ConversationAddress extends ConversationOwner {
  readonly id: string;
}

const MAX_PART = 200;

/** The thread that holds a conversation: `<tenant>/<user>/<id>`, or only the id if it has no owner. Throws `INVALID_INPUT`. */
export function conversationThread({ id, user, tenant }: ConversationAddress): string {
  const own = part("id", id);
  if (user === undefined && tenant === undefined) return own;
  const owner = (what: string, text: string | undefined) =>
    text === undefined ? "" : part(what, text);
  return `${owner("tenant", tenant)}/${owner("user", user)}/${own}`;
}

/** Returns the name of the thread group that holds all conversations of one owner. Throws `INVALID_INPUT`. */
export function conversationGroup(owner: ConversationOwner): string {
  return conversationThread({ ...owner, id: "-" });
}

/** The id by which `plexus forget` finds a conversation: its user, `<tenant>/<user>`, or the thread itself if it has no user. */
export function personOfThread(thread: string): string {
  const [tenant, user] = thread.split("/");
  if (!user) return thread;
  return tenant ? `${tenant}/${user}` : user;
}

/** Names the thread group of the conversations that concern a person whom their thread names omit. It never equals a user's group. */
export function personGroup(person: string): string {
  return `about/${jsonDigest(person).slice(0, 32)}`;
}

/** The reverse of {@link conversationThread}. */
export function conversationAt(thread: string): ConversationAddress {
  const [id = "", user, tenant] = thread
    .split("/")
    .map((one) => one.replaceAll("%2F", "/").replaceAll("%25", "%"))
    .toReversed();
  return { id, ...(user && { user }), ...(tenant && { tenant }) };
}

/**
 * Names the thread in which an assistant works on a conversation that the assistant `home` has handed off to it.
 * Unlike a conversation's thread name, it has two segments.
 */
export function handoffLockThread(home: string, thread: string): string {
  return `${home}/${jsonDigest(thread).slice(0, 32)}`;
}

/** True for a thread in which an assistant works on a handed-off conversation ({@link handoffLockThread}). It is not a conversation itself. */
export function isHandoffLock(thread: string): boolean {
  return thread.split("/").length === 2;
}

function part(what: string, text: string): string {
  if (typeof text === "string" && text !== "" && text.length <= MAX_PART && text.isWellFormed()) {
    return text.replaceAll("%", "%25").replaceAll("/", "%2F");
  }
  const problem = `The ${what} of a conversation is a text of 1 to ${MAX_PART} characters, not ${quote(text)}.`;
  throw new MeshError("INVALID_INPUT", problem);
}
