import { useCallback, useEffect, useRef, useState } from "react";
import { request, sentenceOf } from "./api.ts";
import { forgetChat } from "./kept.ts";

export interface Listed {
  id: string;
  title: string;
  /** How many calls wait for an answer. */
  questions: number;
}

interface ListPage {
  conversations: Listed[];
  next?: string;
}

async function load(pages: number): Promise<ListPage> {
  const list = await request<ListPage>("GET", "/conversations");
  for (let page = 1; page < pages && list.next; page++) {
    const cursor = encodeURIComponent(list.next);
    const { conversations, next } = await request<ListPage>(
      "GET",
      `/conversations?cursor=${cursor}`,
    );
    list.conversations.push(...conversations);
    list.next = next;
  }
  return list;
}

/** The user's conversations, the most recently used first. */
export function useConversations() {
  const [list, setList] = useState<ListPage>({ conversations: [] });
  const [pages, setPages] = useState(1);
  const [problem, setProblem] = useState("");
  const requests = useRef(0);

  const refresh = useCallback(async () => {
    const number = ++requests.current;
    try {
      const loaded = await load(pages);
      if (number !== requests.current) return; // a newer request is on its way
      setList(loaded);
      setProblem("");
    } catch (error) {
      if (number === requests.current) setProblem(sentenceOf(error));
    }
  }, [pages]);

  // The user may have chatted in another tab or on another device.
  useEffect(() => {
    const update = () => void refresh();
    update();
    addEventListener("focus", update);
    return () => removeEventListener("focus", update);
  }, [refresh]);

  return {
    conversations: list.conversations,
    problem,
    refresh: useCallback(() => void refresh(), [refresh]),
    showMore: list.next ? () => setPages(pages + 1) : undefined,
    rename: (id: string, title: string) =>
      request("POST", `/${encodeURIComponent(id)}/title`, { title }).then(refresh),
    async remove(id: string): Promise<void> {
      forgetChat(id);
      await request("DELETE", `/${encodeURIComponent(id)}`);
      await refresh();
    },
  };
}

export type Conversations = ReturnType<typeof useConversations>;
