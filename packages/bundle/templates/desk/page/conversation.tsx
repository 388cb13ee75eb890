import { useEffect } from "react";
import { useStickToBottom } from "use-stick-to-bottom";
import { Composer, type Draft } from "./composer.tsx";
import { IconButton, Problem } from "./controls.tsx";
import { Jobs } from "./jobs.tsx";
import { AssistantMessage, UserMessage, textOf } from "./message.tsx";
import { addToOutbox } from "./outbox.ts";
import { useAction } from "./use-action.ts";
import { useConversation } from "./use-conversation.ts";
import { Welcome } from "./welcome.tsx";

export function Conversation({ id, onChange }: { id: string; onChange: () => void }) {
  const { chat, messages, jobs, status, isBusy, isEmpty, problem, loadEarlier } = useConversation(
    id,
    onChange,
  );
  const scroll = useStickToBottom({ initial: "instant", resize: "instant" });
  const paging = useAction();
  const last = messages.at(-1);
  useEffect(() => onChange(), [onChange, status]);
  // The library takes a dock that shrinks for a user who scrolls up, and would stop following the answer.
  const { scrollRef, scrollToBottom, state } = scroll;
  useEffect(() => {
    const observer = new ResizeObserver(() => {
      if (!state.isAtBottom) return;
      void scrollToBottom({ animation: "instant", ignoreEscapes: true, duration: 100 });
    });
    observer.observe(scrollRef.current!);
    return () => observer.disconnect();
  }, [scrollRef, scrollToBottom, state]);

  function send({ text, files }: Draft): void {
    void chat.sendMessage(addToOutbox(id, text ? [...files, { type: "text", text }] : files));
    void scroll.scrollToBottom();
  }

  /** Keeps the message that the user reads in its place. */
  async function showEarlier(): Promise<void> {
    const first = scroll.contentRef.current?.querySelector("article");
    scroll.stopScroll();
    await loadEarlier?.();
    requestAnimationFrame(() => first?.scrollIntoView({ block: "center" }));
  }

  return (
    <>
      <section className="scroller" ref={scroll.scrollRef} tabIndex={0} aria-label="Messages">
        <div className="messages" ref={scroll.contentRef}>
          {isEmpty && <Welcome onPick={(text) => send({ text, files: [] })} />}
          {loadEarlier && (
            <button
              className="earlier"
              disabled={paging.isPending}
              onClick={() => paging.run(showEarlier)}
            >
              Show earlier messages
            </button>
          )}
          <Problem text={paging.problem} />
          {messages.map((message) =>
            message.role === "user" ? (
              <UserMessage key={message.id} {...{ chat, message, isBusy }} />
            ) : (
              <AssistantMessage
                key={message.id}
                isLast={message === last}
                {...{ chat, message, isBusy }}
              />
            ),
          )}
          {isBusy && <div className="typing" aria-hidden />}
        </div>
      </section>
      {/* A screen reader hears each answer once, when it is complete. */}
      <p role="status" className="sr-only">
        {isBusy ? "The assistant is writing." : last?.role === "assistant" && textOf(last)}
      </p>
      <div className="dock">
        {!scroll.isAtBottom && (
          <IconButton
            icon="down"
            label="Go to the newest message"
            className="to-end"
            onClick={() => void scroll.scrollToBottom()}
          />
        )}
        <Jobs conversation={id} jobs={jobs} />
        <Problem text={problem} />
        <Composer chatId={id} isBusy={isBusy} onSend={send} onStop={() => void chat.stop()} />
      </div>
    </>
  );
}
