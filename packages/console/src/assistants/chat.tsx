import { useState } from "preact/hooks";
import { ReadOnly } from "../agents/trial.tsx";
import {
  Action,
  Card,
  Empty,
  Failure,
  Json,
  Loaded,
  Page,
  call,
  href,
  param,
  session,
  usd,
  useData,
  type Problem,
} from "../ui/index.ts";
import { chatCommand, chatLink, newId, type Address } from "./address.ts";
import { NewChat } from "./assistants.tsx";
import { Jobs } from "./jobs.tsx";
import { SaveAsTest } from "./save-as-test.tsx";
import { ToolRuns } from "./tool-runs.tsx";
import { Transcript } from "./transcript.tsx";
import { useConversation, type FollowEvent } from "./use-conversation.ts";

export function AssistantChat({ name, id }: { name: string; id: string }) {
  const [user, tenant] = [param("user"), param("tenant")];
  const address = { name, id, user, tenant };
  const owner = [user && `user ${user}`, tenant && `tenant ${tenant}`].filter(Boolean).join(", ");
  return (
    <Page
      title={`Chat with ${name}`}
      about={`Conversation ${id}${owner && ` of ${owner}`}`}
      back={[name, href(["assistants", name])]}
      command={chatCommand(address)}
      actions={
        <>
          <SaveAsTest address={address} />
          <NewChat name={name} />
        </>
      }
    >
      <Chat key={chatLink(address)} address={address} owner={owner} />
    </Page>
  );
}

function Chat({ address, owner }: { address: Address; owner: string }) {
  const {
    events: data,
    draft,
    progress,
    earlier,
    error,
    readEarlier,
    jobsChangedAt,
  } = useConversation(address);
  const { title, metadata = {} } = useData("assistants/details", address, 10_000).data ?? {};
  // The route reads the whole log, so it is asked again only when a turn has ended.
  const ended = data?.findLast(({ type }) => type === "turn-end")?.position;
  const activity = useData("assistants/activity", ended ? { ...address, ended } : undefined, 0);
  const { runs = [], costUsd, unpriced } = (ended && activity.data) || {};
  return (
    <Loaded of={{ data, error }}>
      {(events) => {
        const last = events.findLast(({ type }) => type === "turn-start" || type === "turn-end");
        return (
          <>
            <Card title={events.findLast((one) => one.type === "title")?.title ?? title}>
              {Object.keys(metadata).length > 0 && (
                <details class="muted">
                  <summary>Metadata</summary>
                  <Json label="Metadata" value={metadata} />
                </details>
              )}
              <Failure error={activity.error} />
              {costUsd !== undefined && (
                <p class="muted">Total cost of all turns: {usd(costUsd, unpriced)}</p>
              )}
              <ToolRuns
                title="Left out by an edit or a regeneration, but not undone"
                runs={runs.filter(({ isAbandoned }) => isAbandoned)}
              />
              <div
                class="agents-chat assistants-chat"
                role="log"
                aria-label="Conversation"
                aria-busy={last?.type === "turn-start"}
                tabIndex={0}
              >
                <div class="stack">
                  {earlier && <button onClick={readEarlier}>Show earlier turns</button>}
                  {events.length === 0 && (
                    <Empty title={`Say something to ${address.name}`}>
                      The conversation is stored on the mesh, and this address leads back to it.
                    </Empty>
                  )}
                  <Transcript address={address} events={events} draft={draft} progress={progress} />
                </div>
              </div>
              <ReadOnly />
              {owner && session.value?.canWrite && (
                <p class="notice warn">
                  What you send here counts as a message of {owner}, who sees it and its answer.
                </p>
              )}
              <Composer address={address} last={last} />
            </Card>
            <Jobs address={address} changedAt={jobsChangedAt} />
          </>
        );
      }}
    </Loaded>
  );
}

/**
 * The input box of a chat.
 * @param last the newest `turn-start` or `turn-end` event
 */
function Composer({ address, last }: { address: Address; last: FollowEvent | undefined }) {
  // A message keeps its id until its text changes, so sending it again after an error cannot duplicate it.
  const [draft, setDraft] = useState({ text: "", message: "" });
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState<Problem>();
  const off = !session.value?.canWrite || busy;
  const send = async (event: Event) => {
    event.preventDefault();
    if (off || !draft.text.trim()) return;
    setBusy(true);
    setError(undefined);
    try {
      await call("assistants/send", { ...address, ...draft });
      setDraft((now) => (now === draft ? { text: "", message: "" } : now));
    } catch (problem) {
      setError(problem as Problem);
    }
    setBusy(false);
  };
  return (
    <form class="stack" onSubmit={(event) => void send(event)}>
      <textarea
        rows={2}
        aria-label="Message"
        placeholder="Enter sends, Shift-Enter begins a line"
        value={draft.text}
        onInput={(event) => setDraft({ text: event.currentTarget.value, message: newId() })}
        onKeyDown={(event) =>
          event.key === "Enter" && !event.shiftKey && !event.isComposing && void send(event)
        }
      />
      <Failure error={error} />
      <div class="row end">
        {last?.type === "turn-start" && (
          <Action run={() => call("assistants/stop", { ...address, turn: last.turn })}>Stop</Action>
        )}
        {last?.type === "turn-end" && (
          <Action run={() => call("assistants/regenerate", address)}>Regenerate</Action>
        )}
        <button class="primary" disabled={off} aria-busy={busy}>
          Send
        </button>
      </div>
    </form>
  );
}
