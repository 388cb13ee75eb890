// The list of conversations. On a phone it is a popover, which the browser opens and closes.
import { useRef, useState } from "react";
import { Icon, IconButton, Problem } from "./controls.tsx";
import { keptUnder } from "./kept.ts";
import { useAction } from "./use-action.ts";
import type { Conversations, Listed } from "./use-conversations.ts";

interface Props {
  list: Conversations;
  openId: string;
  onNew: () => void;
}

export function Sidebar({ list, openId, onNew }: Props) {
  const nav = useRef<HTMLElement>(null);
  // The server does not list a chat whose first message is still a draft or unsent.
  const drafts = [...new Set(keptUnder("").map(([key]) => key.split("/")[0] ?? ""))]
    .filter((id) => id !== openId && !list.conversations.some((one) => one.id === id))
    .map((id) => ({ id, title: "Not sent yet", questions: 0 }));
  return (
    <nav
      ref={nav}
      id="sidebar"
      popover="auto"
      aria-label="Chats"
      onClick={({ target }) => (target as Element).closest("a, .new") && nav.current?.hidePopover()}
    >
      <div className="brand">
        <Icon name="parcel" /> Support
        <IconButton
          icon="close"
          label="Close the list"
          className="on-phone"
          popoverTarget="sidebar"
        />
      </div>
      <button className="new" onClick={onNew}>
        <Icon name="plus" /> New chat
      </button>
      <Problem text={list.problem} />
      <ul>
        {[...drafts, ...list.conversations].map((one) => (
          <Row key={one.id} {...{ one, list, openId, onNew }} />
        ))}
      </ul>
      {list.showMore && <button onClick={list.showMore}>Show more chats</button>}
    </nav>
  );
}

function Row({ one, list, openId, onNew }: Props & { one: Listed }) {
  const [mode, setMode] = useState<"shown" | "renaming" | "deleting" | "back">("shown");
  const { run, problem, isPending } = useAction();
  const title = one.title || "Untitled";
  const back = () => setMode("back");

  const rename = (form: FormData) =>
    run(() => list.rename(one.id, form.get("title") as string).then(back));
  const remove = () =>
    run(async () => {
      await list.remove(one.id);
      if (one.id === openId) onNew();
    });

  return (
    <li
      onKeyDown={(event) => {
        if (event.key !== "Escape" || (mode !== "renaming" && mode !== "deleting")) return;
        event.preventDefault(); // the popover stays open
        back();
      }}
    >
      {mode === "renaming" ? (
        <form className="row" action={rename}>
          <input
            name="title"
            aria-label="Title"
            defaultValue={one.title}
            maxLength={200}
            required
            autoFocus
            onFocus={({ target }) => target.select()}
          />
          <IconButton icon="check" label="Save the title" type="submit" disabled={isPending} />
          <IconButton icon="close" label="Cancel" onClick={back} />
        </form>
      ) : mode === "deleting" ? (
        <div className="confirm" role="group" aria-label={`Delete ${title}?`}>
          <p>Delete “{title}” for good?</p>
          <button autoFocus onClick={back}>
            Cancel
          </button>
          <button className="danger" disabled={isPending} onClick={remove}>
            Delete
          </button>
        </div>
      ) : (
        <div className="row">
          <a href={`#${one.id}`} aria-current={one.id === openId ? "page" : undefined}>
            {title}
          </a>
          {one.questions > 0 && (
            <span
              className="dot"
              role="img"
              aria-label="Waits for an answer"
              title="Waits for an answer"
            />
          )}
          <IconButton
            icon="pencil"
            label={`Rename ${title}`}
            autoFocus={mode === "back"}
            onClick={() => setMode("renaming")}
          />
          <IconButton icon="bin" label={`Delete ${title}`} onClick={() => setMode("deleting")} />
        </div>
      )}
      <Problem text={problem} />
    </li>
  );
}
