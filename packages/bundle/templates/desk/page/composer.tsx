// The box in which the user writes. It takes files from its button, the clipboard and a drop.
import type { FileUIPart } from "ai";
import { useEffect, useEffectEvent, useRef, useState, type KeyboardEvent } from "react";
import { IconButton, Problem } from "./controls.tsx";
import { keptAt, useKept } from "./kept.ts";
import { FileView } from "./parts/file.tsx";
import { useAction } from "./use-action.ts";
import { useLostFocus } from "./use-lost-focus.ts";

/** Base64 adds a third, and the chat route takes 16 MiB. */
const MAX_MB = 10;

export interface Draft {
  text: string;
  files: FileUIPart[];
}

interface Attached {
  part: FileUIPart;
  size: number;
}

interface Props {
  chatId: string;
  isBusy: boolean;
  onSend: (draft: Draft) => void;
  onStop: () => void;
}

export function Composer({ chatId, isBusy, onSend, onStop }: Props) {
  const [text = "", setText] = useKept<string>(`${chatId}/text`);
  const [files = [], setFiles] = useKept<Attached[]>(`${chatId}/files`);
  const box = useRef<HTMLTextAreaElement>(null);
  useLostFocus(box);
  const picker = useRef<HTMLInputElement>(null);
  const reading = useAction();
  const canSend = !isBusy && !reading.isPending && (text.trim() !== "" || files.length > 0);

  function attach(list: FileList | null): void {
    const added = [...(list ?? [])];
    reading.run(async () => {
      const bytes = [...files, ...added].reduce((sum, { size }) => sum + size, 0);
      if (bytes > MAX_MB * 1e6) throw new Error(`The files of a message may have ${MAX_MB} MB.`);
      const read = await Promise.all(
        added.map(async (file) => ({ part: await partOf(file), size: file.size })),
      );
      // Other files may have been attached while these were read.
      setFiles([...((keptAt(`${chatId}/files`) ?? []) as Attached[]), ...read]);
    });
  }
  const isDragging = useDrop(attach);

  return (
    <form
      className={isDragging ? "composer dragging" : "composer"}
      onSubmit={(event) => {
        event.preventDefault();
        if (!canSend) return;
        onSend({ text: text.trim(), files: files.map(({ part }) => part) });
        setText("");
        setFiles([]);
      }}
    >
      <Problem text={reading.problem} />
      {files.length > 0 && (
        <ul className="files" aria-label="Attached files">
          {files.map((file, at) => (
            <li key={at}>
              <FileView part={file.part} />
              <IconButton
                icon="close"
                label={`Remove ${file.part.filename}`}
                onClick={() => setFiles(files.filter((one) => one !== file))}
              />
            </li>
          ))}
        </ul>
      )}
      <div className="row">
        <IconButton icon="clip" label="Attach files" onClick={() => picker.current?.click()} />
        <input
          ref={picker}
          type="file"
          accept="image/*,audio/*,text/*,.pdf,.json,.csv,.md"
          multiple
          hidden
          onChange={({ target }) => {
            attach(target.files);
            target.value = ""; // the same file can be picked again
          }}
        />
        <textarea
          ref={box}
          aria-label="Message"
          placeholder={isDragging ? "Drop the files here" : "Write a message"}
          rows={1}
          autoFocus={matchMedia("(hover: hover)").matches}
          value={text}
          onChange={({ target }) => setText(target.value)}
          onKeyDown={submitOnEnter}
          onPaste={(event) => {
            // A spreadsheet copies a picture beside its text, and the user means the text.
            const { files: pasted, types } = event.clipboardData;
            if (pasted.length === 0 || types.includes("text/rtf")) return;
            event.preventDefault();
            attach(pasted);
          }}
        />
        {isBusy ? (
          <IconButton key="stop" icon="stop" label="Stop" className="primary" onClick={onStop} />
        ) : (
          <IconButton
            icon="up"
            label="Send"
            className="primary"
            type="submit"
            disabled={!canSend}
          />
        )}
      </div>
    </form>
  );
}

/** Enter sends. Shift+Enter, and the Enter that ends the composition of a character, do not. */
export function submitOnEnter(event: KeyboardEvent<HTMLTextAreaElement>): void {
  if (event.key !== "Enter" || event.shiftKey || event.nativeEvent.isComposing) return;
  event.preventDefault();
  event.currentTarget.form?.requestSubmit();
}

/** Takes files that are dropped anywhere on the page. Returns true while some are dragged over it. */
function useDrop(onDrop: (files: FileList) => void): boolean {
  const [isDragging, setDragging] = useState(false);
  const handle = useEffectEvent((event: DragEvent) => {
    if (!event.dataTransfer?.types.includes("Files")) return;
    event.preventDefault();
    setDragging(event.type === "dragover");
    if (event.type === "drop") onDrop(event.dataTransfer.files);
  });
  useEffect(() => {
    const left = new AbortController();
    for (const type of ["dragover", "dragleave", "drop"] as const)
      addEventListener(type, handle, { signal: left.signal });
    return () => left.abort();
  }, []);
  return isDragging;
}

function partOf(file: File): Promise<FileUIPart> {
  const [mediaType, filename] = [file.type || "application/octet-stream", file.name];
  return new Promise((resolve, reject) => {
    if (file.size === 0) throw new Error(`${filename} is empty.`);
    const reader = new FileReader();
    reader.addEventListener("load", () =>
      resolve({ type: "file", mediaType, filename, url: reader.result as string }),
    );
    reader.addEventListener("error", () => reject(new Error(`${filename} cannot be read.`)));
    reader.readAsDataURL(file);
  });
}
