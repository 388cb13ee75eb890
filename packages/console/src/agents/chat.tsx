import type { Signal } from "@preact/signals";
import { Card, Empty, Failure, session } from "../ui/index.ts";
import {
  Choice,
  ReadOnly,
  TrialEnd,
  begin,
  chosenOf,
  isRunning,
  keep,
  type Trial,
} from "./trial.tsx";

const MAX_TURNS = 100;
const answerOf = ({ text, result }: Trial) => text || ((result as string | undefined) ?? "");

export function Chat({ name, chats }: { name: string; chats: readonly string[] }) {
  const capability = chosenOf(chats);
  const turns = keep<{ said: string; trial: Signal<Trial> }[]>(`${name}.${capability}`, []);
  const draft = keep(name, "");
  const last = turns.value.at(-1)?.trial.value;
  const off = !session.value?.canWrite || isRunning(last);
  const send = (event: Event) => {
    event.preventDefault();
    const content = draft.value.trim();
    if (off || !content) return;
    const earlier = turns.value
      .filter(({ trial }) => answerOf(trial.value))
      .flatMap(
        ({ said, trial }) =>
          [
            { role: "user", content: said },
            { role: "assistant", content: answerOf(trial.value) },
          ] as const,
      );
    const trial = begin({ name, capability, messages: [...earlier, { role: "user", content }] });
    turns.value = [...turns.value, { said: content, trial }].slice(-MAX_TURNS);
    draft.value = "";
  };
  return (
    <>
      <Choice names={chats} />
      <Card
        title={capability}
        actions={
          <button disabled={!last || isRunning(last)} onClick={() => (turns.value = [])}>
            New chat
          </button>
        }
      >
        <div
          class="agents-chat"
          role="log"
          aria-label="Conversation"
          aria-busy={isRunning(last)}
          tabIndex={0}
        >
          <div class="stack">
            {!last && (
              <Empty title={`Say something to ${name}`}>
                If it takes messages it gets the whole conversation, otherwise your last one.
              </Empty>
            )}
            {turns.value.map(({ said, trial: { value } }) => (
              <>
                <p class="agents-turn agents-own">
                  <span class="sr-only">You: </span>
                  {said}
                </p>
                <div>
                  {(answerOf(value) || !value.error) && (
                    <p class="agents-turn">{answerOf(value) || "…"}</p>
                  )}
                  <Failure error={value.error} />
                  <TrialEnd trial={value} />
                </div>
              </>
            ))}
          </div>
        </div>
        <ReadOnly />
        <form class="row" onSubmit={send}>
          <textarea
            class="grow"
            rows={2}
            aria-label="Message"
            placeholder="Enter sends, Shift-Enter begins a line"
            value={draft.value}
            onInput={(event) => (draft.value = event.currentTarget.value)}
            onKeyDown={(event) =>
              event.key === "Enter" && !event.shiftKey && !event.isComposing && send(event)
            }
          />
          {isRunning(last) && (
            <button type="button" onClick={last!.stop}>
              Stop
            </button>
          )}
          <button class="primary" disabled={off}>
            Send
          </button>
        </form>
      </Card>
    </>
  );
}
