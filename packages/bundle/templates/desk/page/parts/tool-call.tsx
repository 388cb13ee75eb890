import type { Chat } from "@ai-sdk/react";
import { getToolName, type DynamicToolUIPart, type ToolUIPart } from "ai";
import type { Message } from "../api.ts";
import { Icon, type IconName } from "../controls.tsx";
import { TITLES, formOf } from "./custom.tsx";
import { Value, glanceAt, wordsOf } from "./value.tsx";

type Call = ToolUIPart | DynamicToolUIPart;

/** One line for a call, which opens to its input and result. A call that needs the user is open. */
export function ToolCall({ chat, part }: { chat: Chat<Message>; part: Call }) {
  const tool = getToolName(part);
  const { input } = part;
  const title = TITLES.get(tool) ?? wordsOf(tool);

  // `providerExecuted` is false while a call waits for the page.
  const waitsForPage = part.state === "input-available" && part.providerExecuted === false;
  const form = formOf(chat, part);
  if (form && waitsForPage) return form;

  if (part.state === "approval-requested") {
    const respond = (approved: boolean) => () =>
      void chat.addToolApprovalResponse({ id: part.approval.id, approved });
    return (
      <div className="ask" role="group" aria-label={`${title}?`}>
        <b>{title}?</b>
        <Value value={input} />
        <div className="buttons">
          <button className="primary" onClick={respond(true)}>
            Approve
          </button>
          <button onClick={respond(false)}>Decline</button>
        </div>
      </div>
    );
  }

  const [icon, state] = stateOf(part);
  const showsOutput = part.state === "output-available" && (part.preliminary || form !== null);
  const isProgress = part.state === "output-available" && part.preliminary;
  return (
    <details className="tool" data-icon={icon}>
      <summary>
        <Icon name={icon} />
        <b>{title}</b>
        <span className="glance">{glanceAt(showsOutput ? part.output : input)}</span>
        <span className="state">{state}</span>
        <Icon name="chevron" />
      </summary>
      <div className="fields">
        <small>Input</small>
        <Value value={input} />
        {/* The output is null unless the tool or the assistant shows it. */}
        {part.state === "output-available" && part.output !== null && (
          <>
            <small>{isProgress ? "Progress" : "Result"}</small>
            <Value value={part.output} />
          </>
        )}
        {(part.errorText ?? part.approval?.reason) && (
          <>
            <small>Reason</small>
            {part.errorText ?? part.approval?.reason}
          </>
        )}
      </div>
    </details>
  );
}

function stateOf(part: Call): [IconName, string] {
  if (part.state === "output-error") return ["alert", "Not done"];
  if (part.state === "output-denied" || part.approval?.approved === false)
    return ["close", "Declined"];
  if (part.state === "output-available" && isReceipt(part.output)) return ["check", "Started"];
  if (part.state === "output-available" && !part.preliminary) return ["check", "Done"];
  if (part.toolMetadata?.["waitingFor"] === "staff") return ["clock", "Waiting for our staff"];
  return ["spinner", part.state === "input-streaming" ? "Preparing" : "Working"];
}

/** A call that starts a job returns the job's id at once. jobs.tsx shows how the job goes on. */
function isReceipt(output: unknown): boolean {
  const { job, note, at } = Object(output);
  return typeof job === "string" && /^job-\d+$/.test(job) && (note ?? at) !== undefined;
}
