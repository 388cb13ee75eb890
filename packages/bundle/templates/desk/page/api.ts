// The routes of agents/chat.ts, and the shapes of their answers.
import type { UIMessage } from "ai";
import type { Data } from "./parts/custom.tsx";

export const API = "/api/chat";

export type Rating = "up" | "down";

export interface Metadata {
  status?: string;
  error?: string;
  finishReason?: string;
  feedback?: { rating: Rating | null; comment?: string } | null;
}

export type Message = UIMessage<Metadata, Data>;
export type Part = Message["parts"][number];

export interface MessagePage {
  messages: Message[];
  /** The cursor of the page before this one. */
  earlier?: string;
}

/** Further fields of a message's body are the assistant's `pageContext`. */
export const pageContext = () => ({ timeZone: Intl.DateTimeFormat().resolvedOptions().timeZone });

async function askForOwner(): Promise<string> {
  for (;;) {
    const response = await fetch(`${API}/owner`).catch(() => undefined);
    if (response?.ok) return response.text();
    await new Promise((resolve) => setTimeout(resolve, 2000));
  }
}

/** The server's tag for the user who has opened this tab. It is empty if nobody is signed in. */
export const OWNER = await askForOwner();

/** Fetches as that user. After a logout or another login, the server refuses, and the tab reloads. */
export const fetchAsOwner: typeof fetch = async (url, options) => {
  const headers = new Headers(options?.headers);
  headers.set("chat-owner", OWNER);
  const response = await fetch(url, { ...options, headers });
  if (response.status !== 412) return response;
  location.reload();
  return new Promise(() => {}); // no answer, so an unsent message stays in its user's outbox
};

/** Makes a request, and returns its JSON. */
export async function request<T>(method: string, path: string, body?: object): Promise<T> {
  const response = await fetchAsOwner(API + path, {
    method,
    ...(body && { headers: { "content-type": "application/json" }, body: JSON.stringify(body) }),
  });
  if (response.ok) return response.json();
  const refusal = await response.json().catch(() => undefined);
  throw new Error(refusal?.error?.message ?? "The chat cannot be reached now.");
}

/** The server's errors are sentences already. `fetch` throws a TypeError when the network fails. */
export function sentenceOf(error: unknown): string {
  if (error instanceof TypeError) return "The chat cannot be reached now.";
  return error instanceof Error ? error.message : "Something has gone wrong.";
}
