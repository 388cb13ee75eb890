import { signal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { session, type Problem } from "../frame/api.ts";
import { refresh } from "../frame/use-data.ts";
import { Failure } from "./page.tsx";

const TOAST_MS = 8_000;
const message = signal<ComponentChildren>();
let timer: number | undefined;

/** Shows a brief toast message, which screen readers announce too. */
export function notify(text: ComponentChildren): void {
  message.value = text;
  clearTimeout(timer);
  timer = window.setTimeout(() => (message.value = undefined), TOAST_MS);
}

export function Toast() {
  return <div role="status">{message.value && <p class="toast card">{message.value}</p>}</div>;
}

/** Cancels the second click of a double click, which may come after the first one's work has ended. */
export function onlyOnce(click: MouseEvent): void {
  if (click.detail > 1) click.preventDefault();
}

interface ActionProps {
  /** The action. An error that it throws is shown, and after a success the page's data is reloaded. */
  run: () => unknown;
  /** The content of a confirmation dialog that opens first: a question, or fields. */
  confirm?: ComponentChildren;
  /** The toast message after a success. */
  done?: ComponentChildren;
  look?: "primary" | "danger" | undefined;
  disabled?: boolean | undefined;
  children: ComponentChildren;
}

/** A button that changes the mesh. It is disabled for viewers who may only read. */
export function Action({ run, confirm, done, look, disabled, children }: ActionProps) {
  const [asking, setAsking] = useState(false);
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState<Problem>();
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  const readOnly = !session.value?.canWrite;
  useLayoutEffect(() => dialog.current?.showModal(), [asking]);
  const act = async (event: Event) => {
    event.preventDefault();
    event.stopPropagation();
    if (busy) return;
    setBusy(true);
    setError(undefined);
    try {
      await run();
      dialog.current?.close();
      if (done) notify(done);
      refresh();
    } catch (problem) {
      setError(problem as Problem);
    }
    setBusy(false);
  };
  const closed = () => {
    setAsking(false);
    setError(undefined);
  };
  return (
    <>
      <button
        type="button"
        class={look}
        disabled={readOnly || disabled}
        aria-busy={busy}
        title={readOnly ? "Needs the scope console:write" : undefined}
        onClick={(event) => {
          onlyOnce(event);
          if (event.defaultPrevented) return;
          if (confirm) setAsking(true);
          else void act(event);
        }}
      >
        {children}
      </button>
      {asking ? (
        <dialog ref={dialog} class="card" aria-labelledby={id} onClose={closed}>
          <form class="stack" onSubmit={(event) => void act(event)}>
            <h2 id={id}>{children}</h2>
            <div class="stack">{confirm}</div>
            <Failure error={error} />
            <div class="row end">
              <button type="button" onClick={() => dialog.current!.close()}>
                Back
              </button>
              <button class={look ?? "primary"} aria-busy={busy} onClick={onlyOnce}>
                {children}
              </button>
            </div>
          </form>
        </dialog>
      ) : (
        <Failure error={error} />
      )}
    </>
  );
}
