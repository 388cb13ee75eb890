// Connects the AI SDK's useChat to one stored conversation.
import { Chat, useChat } from "@ai-sdk/react";
import { DefaultChatTransport } from "ai";
import { followChat, type ShownJob } from "plexus/assistant/browser";
import { useEffect, useEffectEvent, useMemo, useState } from "react";
import {
  API,
  fetchAsOwner,
  pageContext,
  request,
  sentenceOf,
  type Message,
  type MessagePage,
} from "./api.ts";
import { backToDraft, fetchAndSettle, outboxOf } from "./outbox.ts";

const transport = new DefaultChatTransport<Message>({
  api: API,
  fetch: fetchAndSettle,
  prepareSendMessagesRequest({ id, messages, trigger, messageId }) {
    // The server has the history, so earlier messages and their files are not sent again.
    const asked = messages.findLastIndex(({ role }) => role === "user");
    const needed = messages.filter((one, at) => at >= asked || one.id === messageId);
    return { body: { id, messages: needed, trigger, messageId, ...pageContext() } };
  },
});

function openChat(id: string): Chat<Message> {
  const chat: Chat<Message> = new Chat<Message>({
    id,
    transport,
    messages: outboxOf(id),
    // followChat hides the conflict of a message that came before the history, so this tab is stale.
    onError(error) {
      const last = chat.messages.at(-1);
      if ("code" in error && error.code === "CONFLICT" && last && backToDraft(id, last))
        chat.messages = chat.messages.slice(0, -1);
    },
  });
  return chat;
}

export function useConversation(id: string, onTitle: () => void) {
  const chat = useMemo(() => openChat(id), [id]);
  const { messages, status, error } = useChat({ chat, throttle: 50 });
  /** The cursor of the page before a message, by the id of that message. Undefined until a page has come. */
  const [cursors, setCursors] = useState<Record<string, string | undefined>>();
  const [outage, setOutage] = useState("");
  const [jobs, setJobs] = useState<readonly ShownJob[]>([]);

  const remember = ({ messages: [first], earlier }: MessagePage) =>
    setCursors((known) => ({ ...known, ...(first && { [first.id]: earlier }) }));

  const retitle = useEffectEvent(onTitle);
  // followChat loads the last messages, resumes answers, and shows what happens elsewhere.
  useEffect(
    () =>
      followChat(chat, {
        api: API,
        stopEndsTurn: true,
        onTitle: () => retitle(),
        onJobs: setJobs,
        onError: (failure) => setOutage(sentenceOf(failure)),
        async fetch(url, options) {
          const response = await fetchAsOwner(url, options);
          if (!response.ok) return response;
          setOutage("");
          if (response.url.endsWith("/messages")) remember(await response.clone().json());
          return response;
        },
      }),
    [chat],
  );

  const earlier = messages[0] && cursors?.[messages[0].id];
  async function loadEarlier(): Promise<void> {
    const page = await request<MessagePage>("GET", `/${id}/messages?before=${earlier}`);
    remember(page);
    chat.messages = [...page.messages, ...chat.messages];
  }

  return {
    chat,
    messages,
    jobs,
    status,
    isBusy: status === "submitted" || status === "streaming",
    isEmpty: cursors !== undefined && chat.messages.length === 0,
    // A failed answer shows its error itself.
    problem:
      error && error.message !== messages.at(-1)?.metadata?.error ? sentenceOf(error) : outage,
    loadEarlier: earlier ? loadEarlier : undefined,
  };
}
