import type { Chat } from "@ai-sdk/react";
import { isToolUIPart } from "ai";
import { memo, useState } from "react";
import type { Message, Metadata, Part } from "./api.ts";
import { submitOnEnter } from "./composer.tsx";
import { Feedback } from "./feedback.tsx";
import { CopyButton, Icon, IconButton, Problem } from "./controls.tsx";
import { keep, keptAt } from "./kept.ts";
import { DataPart } from "./parts/custom.tsx";
import { FileView } from "./parts/file.tsx";
import { Markdown } from "./parts/markdown.tsx";
import { Sources } from "./parts/sources.tsx";
import { ToolCall } from "./parts/tool-call.tsx";
import { useEvenText } from "./use-even-text.ts";

interface Props {
  chat: Chat<Message>;
  message: Message;
  isBusy: boolean;
}

export const textOf = ({ parts }: Message) =>
  parts.flatMap((part) => (part.type === "text" ? part.text : [])).join("\n\n");

export const UserMessage = memo(function UserMessage({ chat, message, isBusy }: Props) {
  const text = textOf(message);
  // An edit that the server lacks opens again after a reload, so that the user can save it.
  const key = `${chat.id}/edit/${message.id}`;
  const draft = (keptAt(key) ?? text) as string;
  const [mode, setMode] = useState<"shown" | "editing" | "canceled">(
    draft.trim() === text.trim() ? "shown" : "editing",
  );
  const files = message.parts.filter((part) => part.type === "file");

  function save(form: FormData): void {
    const edited = (form.get("text") as string).trim();
    if (isBusy || edited === "") return;
    setMode("shown");
    void chat
      .sendMessage({ text: edited, files, messageId: message.id })
      .then(() => chat.error ?? keep(key, undefined));
  }

  function cancel(): void {
    keep(key, undefined);
    setMode("canceled");
  }

  return (
    <article className="user" aria-label="You">
      {files.length > 0 && (
        <div className="files">
          {files.map((part, at) => (
            <FileView key={at} part={part} />
          ))}
        </div>
      )}
      {mode === "editing" ? (
        <form
          className="editor"
          onSubmit={(event) => {
            event.preventDefault();
            save(new FormData(event.currentTarget));
          }}
          onKeyDown={(event) => event.key === "Escape" && cancel()}
        >
          <textarea
            name="text"
            aria-label="Your message"
            defaultValue={draft}
            onChange={({ target }) => keep(key, target.value)}
            required
            autoFocus
            onKeyDown={submitOnEnter}
          />
          <div className="buttons">
            <small>This replaces the messages below.</small>
            <button type="button" onClick={cancel}>
              Cancel
            </button>
            <button className="primary" disabled={isBusy}>
              Save
            </button>
          </div>
        </form>
      ) : (
        <div className="said">
          <div className="actions">
            <IconButton
              icon="pencil"
              label="Edit"
              disabled={isBusy}
              autoFocus={mode === "canceled"}
              onClick={() => setMode("editing")}
            />
          </div>
          {text && <p className="bubble">{text}</p>}
        </div>
      )}
    </article>
  );
});

export const AssistantMessage = memo(function AssistantMessage({
  chat,
  message,
  isBusy,
  isLast,
}: Props & { isLast: boolean }) {
  const [mode, setMode] = useState<"shown" | "asking" | "canceled">("shown");
  const { id, parts, metadata = {} } = message;
  const text = textOf(message);
  const note = noteOn(metadata);
  const isRunning = isBusy && (metadata.status ?? "running") === "running";

  function regenerate(): void {
    setMode("shown");
    void chat.regenerate({ messageId: id });
  }

  return (
    <article className="assistant" aria-label="Assistant">
      {parts.map((part, at) => (
        <PartView
          key={at}
          chat={chat}
          part={part}
          isGrowing={isRunning && at === parts.length - 1}
        />
      ))}
      <Sources parts={parts} />
      <Problem text={metadata.error} />
      {note && <p className="note">{note}</p>}
      {mode === "asking" && (
        <div
          className="ask"
          role="group"
          aria-label="Write this answer again?"
          onKeyDown={({ key }) => key === "Escape" && setMode("canceled")}
        >
          <b>Write this answer again?</b>
          This removes the messages below. What has been done, such as a refund, stays done.
          <div className="buttons">
            <button autoFocus onClick={() => setMode("canceled")}>
              Cancel
            </button>
            <button className="primary" disabled={isBusy} onClick={regenerate}>
              Remove and regenerate
            </button>
          </div>
        </div>
      )}
      {!isRunning && mode !== "asking" && (
        <div className="actions">
          {text && <CopyButton label="Copy the answer" text={() => text} />}
          <IconButton
            icon="retry"
            label="Regenerate"
            disabled={isBusy}
            autoFocus={mode === "canceled"}
            onClick={isLast ? regenerate : () => setMode("asking")}
          />
          <Feedback chat={chat} message={message} />
        </div>
      )}
    </article>
  );
});

/** To show a new kind of part, add a case here. */
function PartView({
  chat,
  part,
  isGrowing,
}: {
  chat: Chat<Message>;
  part: Part;
  isGrowing: boolean;
}) {
  if (isToolUIPart(part)) return <ToolCall chat={chat} part={part} />;
  switch (part.type) {
    case "text":
      return <FlowingText text={part.text} isGrowing={isGrowing && part.state !== "done"} />;
    case "reasoning":
      return (
        part.text && (
          <details className="reasoning">
            <summary>
              {part.state === "streaming" ? "Thinking…" : "Reasoning"} <Icon name="chevron" />
            </summary>
            <FlowingText text={part.text} isGrowing={isGrowing && part.state !== "done"} />
          </details>
        )
      );
    case "file":
      return <FileView part={part} />;
    default:
      return <DataPart part={part} />;
  }
}

function FlowingText({ text, isGrowing }: { text: string; isGrowing: boolean }) {
  return <Markdown text={useEvenText(text, isGrowing)} />;
}

function noteOn({ status, finishReason }: Metadata): string | undefined {
  if (status === "stopped") return "This answer was stopped.";
  if (finishReason === "length" || finishReason === "content-filter")
    return "This answer was cut off.";
  return undefined;
}
