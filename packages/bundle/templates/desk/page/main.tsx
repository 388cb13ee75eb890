// The page starts here. The address names the open conversation, so reload and Back work.
import "./no-eval.ts";
import { generateId } from "ai";
import { useEffect, useState } from "react";
import { createRoot } from "react-dom/client";
import { Conversation } from "./conversation.tsx";
import { IconButton } from "./controls.tsx";
import { sendOutboxes } from "./outbox.ts";
import { Sidebar } from "./sidebar.tsx";
import { useConversations } from "./use-conversations.ts";

function idInAddress(): string {
  if (!/^#[\w-]+$/.test(location.hash)) history.replaceState(null, "", `#${generateId()}`);
  return location.hash.slice(1);
}

const startNew = () => void (location.hash = generateId());

function App() {
  const [id, setId] = useState(idInAddress);
  useEffect(() => {
    const follow = () => setId(idInAddress());
    addEventListener("hashchange", follow);
    return () => removeEventListener("hashchange", follow);
  }, []);
  const list = useConversations();
  const { refresh } = list;
  useEffect(() => {
    const left = new AbortController();
    void sendOutboxes(left.signal, refresh);
    return () => left.abort();
  }, [id, refresh]);
  const title = list.conversations.find((one) => one.id === id)?.title || "New chat";

  return (
    <>
      <Sidebar list={list} openId={id} onNew={startNew} />
      <main>
        <header>
          <IconButton icon="menu" label="Chats" className="on-phone" popoverTarget="sidebar" />
          <h1>{title}</h1>
          <IconButton icon="plus" label="New chat" className="on-phone" onClick={startNew} />
        </header>
        {"standIn" in document.body.dataset && (
          <p className="stand-in">
            <b>A stand-in answers, not a language model.</b> The README tells how to use a real one.
          </p>
        )}
        <Conversation key={id} id={id} onChange={list.refresh} />
      </main>
    </>
  );
}

createRoot(document.getElementById("app")!).render(<App />);
