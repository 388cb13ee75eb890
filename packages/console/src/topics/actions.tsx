import { useState } from "preact/hooks";
import { readNumber } from "../form/typed.ts";
import { Action, call, count, go, href, type Input, type Output } from "../ui/index.ts";

type Of = { of: Output<"topics/subscription"> };

export function PauseButton({ of: { topic, subscription, paused, replacedBy } }: Of) {
  return (
    <Action
      // If a colleague acts first, the new key closes an open dialog, which would otherwise do the opposite.
      key={paused}
      disabled={!!replacedBy}
      confirm={
        paused
          ? `Resume ${subscription}?`
          : `Begin no further event of ${subscription}? What runs goes on. Waiting events still expire.`
      }
      run={() => call(paused ? "topics/resume" : "topics/pause", { topic, subscription })}
    >
      {paused ? "Resume" : "Pause"}
    </Action>
  );
}

export function RewindButton({ of: { topic, subscription, replacedBy } }: Of) {
  const [{ kind, text }, setStart] = useState({ kind: "time", text: "" });
  const to = (): Input<"topics/rewind">["to"] => {
    if (kind === "all") return kind;
    return kind === "time"
      ? { time: Date.parse(text) }
      : { sequence: readNumber(text, { type: "integer", minimum: 1 })! };
  };
  return (
    <Action
      look="danger"
      disabled={!!replacedBy}
      run={() => call("topics/rewind", { topic, subscription, to: to() })}
      done={`Rewound ${subscription}.`}
      confirm={
        <>
          <p>
            {subscription} handles the events from this point on again. That repeats their effects
            and model calls.
          </p>
          <label class="field">
            Back to
            <select
              value={kind}
              onChange={(event) => setStart({ kind: event.currentTarget.value, text: "" })}
            >
              <option value="time">a time</option>
              <option value="sequence">a sequence</option>
              <option value="all">the oldest stored event</option>
            </select>
          </label>
          {kind !== "all" && (
            <label class="field">
              {kind === "time" ? "Time, in your time zone" : "Sequence"}
              <input
                required
                {...(kind === "time" ? { type: "datetime-local" } : { type: "text" })}
                value={text}
                onInput={(event) => setStart({ kind, text: event.currentTarget.value })}
              />
            </label>
          )}
        </>
      }
    >
      Rewind
    </Action>
  );
}

export function RemoveButton({ of: { topic, subscription, pending, ackPending } }: Of) {
  return (
    <Action
      look="danger"
      confirm={`The position of ${subscription} is deleted, with its lag of ${count(pending + ackPending)}. The topic keeps its events.`}
      run={() =>
        call("topics/remove", { topic, subscription }).then(() => go(href(["topics", topic])))
      }
      done={`Removed ${subscription}.`}
    >
      Remove
    </Action>
  );
}
