import type { ConversationEntry } from "@plexus/core";
import type { Recorded } from "@plexus/workflow";
import { isWrittenOff } from "../log/deferred.ts";
import { endingOf } from "../log/details.ts";
import type { Served } from "../turn/context/setting.ts";
import { reportToolFailure } from "../turn/tools/tool-outcomes.ts";
import type { BroadcastObserver } from "./broadcast.ts";

const OUTCOMES = ["completed", "blocked", "stopped", "replaced", "failed"];
const SECONDS = [0.1, 0.25, 0.5, 1, 2, 3, 5, 10, 20, 30, 60, 120, 300];

/**
 * Registers the metrics of an assistant's turns, and returns a function that makes the observer of one conversation. The owner counts
 * a turn when its end is stored, so a turn that moves between hosts counts once.
 */
export function turnMetrics({
  mesh,
  assistant: home,
}: Pick<Served, "mesh" | "assistant">): (thread: string) => BroadcastObserver {
  const turns = mesh.meter.counter(
    "plexus_assistant_turns_total",
    `Turns by outcome: ${OUTCOMES.join(", ")}`,
    ["assistant", "outcome"],
  );
  const ratings = mesh.meter.counter(
    "plexus_assistant_feedback_total",
    "Feedback on answers by rating: up, down, withdrawn",
    ["assistant", "rating"],
  );
  const histogram = (name: string, help: string) =>
    mesh.meter.histogram(name, help, ["assistant"], SECONDS);
  const durations = histogram(
    "plexus_assistant_turn_duration_seconds",
    "From the start of a turn to its end",
  );
  const firstPieces = histogram(
    "plexus_assistant_first_piece_seconds",
    "From the start of a turn to the first text that its readers get",
  );
  // rate() misses the first count of a series unless Prometheus has seen it at 0.
  for (const outcome of OUTCOMES) turns.with({ assistant: home.name, outcome });
  for (const rating of ["up", "down", "withdrawn"]) ratings.with({ assistant: home.name, rating });
  for (const family of [durations, firstPieces]) family.with({ assistant: home.name });

  return (thread) => {
    /** The start time of the running turn, for the time-to-first-text metric. Cleared when the first text arrives. */
    let silent: { readonly assistant: string; readonly since: number } | undefined;
    const text = (): void => {
      if (silent === undefined) return;
      const { assistant, since } = silent;
      firstPieces.with({ assistant }).observe(Math.max(0, Date.now() - since) / 1_000);
      silent = undefined;
    };
    const stored = ({ event, at }: Recorded<ConversationEntry>): void => {
      if (event.type === "turn-start") {
        silent = { assistant: event.speaker ?? home.name, since: at };
      } else if (event.type === "reply") {
        if (event.text !== "") text(); // a reply that checks have held back comes in one piece
      } else if (event.type === "tool-result") {
        if (isWrittenOff(event)) reportToolFailure({ mesh, assistant: home, thread }, event);
      } else if (event.type === "feedback") {
        ratings.with({ assistant: home.name, rating: event.rating ?? "withdrawn" }).value++;
      } else if (event.type === "turn-end") {
        const { speaker: assistant = home.name, ms } = event;
        turns.with({ assistant, outcome: endingOf(event) }).value++;
        durations.with({ assistant }).observe(ms / 1_000);
        silent = undefined;
      }
    };
    return { text, stored };
  };
}
