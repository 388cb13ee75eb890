// A message stays in the outbox until the server has it. The server answers a repeated message once.
import { generateId } from "ai";
import { API, fetchAsOwner, pageContext, type Message, type Part } from "./api.ts";
import { keep, keptAt, keptUnder } from "./kept.ts";

const RETRY_MS = 2000;

/** Makes a message, and keeps it. Its id begins with the time, so that the outbox stays in order. */
export function addToOutbox(chat: string, parts: Part[]): Message {
  const message: Message = { id: `${Date.now()}-${generateId()}`, role: "user", parts };
  keep(`${chat}/unsent/${message.id}`, message);
  return message;
}

export const outboxOf = (chat: string) =>
  keptUnder<Message>(`${chat}/unsent/`).map(([, message]) => message);

/** Moves a message from the outbox into the draft of its chat. Returns false if the outbox lacks it. */
export function backToDraft(chat: string, { id, parts }: Message): boolean {
  if (!keptAt(`${chat}/unsent/${id}`)) return false;
  keep(`${chat}/unsent/${id}`, undefined);
  for (const part of parts) {
    if (part.type === "text") {
      keep(`${chat}/text`, [part.text, keptAt(`${chat}/text`)].filter(Boolean).join("\n"));
    } else if (part.type === "file") {
      const files = (keptAt(`${chat}/files`) ?? []) as unknown[];
      keep(`${chat}/files`, [...files, { part, size: part.url.length * 0.75 }]);
    }
  }
  return true;
}

/** True if the server has stored the message, or will never take it. */
const isSettled = ({ status }: Response) => status < 500 && ![401, 408, 429].includes(status);

/** The `fetch` of the open chat. After a 409, followChat repeats an early message, and any other goes to `backToDraft`. */
export const fetchAndSettle: typeof fetch = async (url, options) => {
  const response = await fetchAsOwner(url, options);
  if (options?.body && isSettled(response) && response.status !== 409) {
    const { id, messages } = JSON.parse(options.body as string);
    keep(`${id}/unsent/${messages.at(-1).id}`, undefined);
  }
  return response;
};

/** Sends what is in the outboxes of all chats now, until the signal fires. followChat repeats later messages of the open chat. */
export async function sendOutboxes(signal: AbortSignal, onSent: () => void): Promise<void> {
  for (const [key, message] of keptUnder<Message>("")) {
    const [id, kind] = key.split("/");
    if (kind !== "unsent") continue;
    const body = JSON.stringify({ id, message, trigger: "submit-message", ...pageContext() });
    const options = { method: "POST", headers: { "content-type": "application/json" }, body };
    while (!signal.aborted && keptAt(key)) {
      const response = await fetchAsOwner(API, options).catch(() => undefined);
      void response?.body?.cancel();
      if (response && isSettled(response)) {
        keep(key, undefined);
        onSent();
      } else await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    }
  }
}
