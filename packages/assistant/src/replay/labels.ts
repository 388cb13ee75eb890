import type { ConversationCall, Rating } from "@plexus/core";
import type { Recording } from "./recording.ts";

/** A recorded or replayed tool call, with whether it needs approval and whether a person refused it. */
export interface LabelledCall extends Pick<ConversationCall, "name" | "input"> {
  /** `needed`: it has waited for a person, or would. `possible`: a function of its input decides that. */
  readonly approval?: "needed" | "possible";
  /** Present if a person has refused the call. */
  readonly refused?: { readonly reason?: string };
}

/** The verdicts of people in one conversation: approvals, refusals and ratings. */
export class Labels {
  /** The tool calls, keyed by turn id and call id together, because a call id may be reused after an edit. */
  readonly #calls = new Map<string, LabelledCall>();
  readonly #ratings = new Map<string, { rating: Rating; comment?: string }>();

  constructor({ entries }: Recording) {
    const asked = new Map<string, string>();
    for (const { event } of entries) {
      if (
        event.type === "question" &&
        !event.outputSchema &&
        !event.held &&
        !event.owed?.postponed
      ) {
        asked.set(event.id, this.#add(event.turn, event.call));
      } else if (event.type === "answer" && !event.approved && !event.ended) {
        this.#refuse(asked.get(event.id), event.reason);
      } else if (event.type === "tool-result" && event.approval && !event.approval.isAutomatic) {
        const key = this.#add(event.turn, event.call);
        if (!event.approval.approved) this.#refuse(key, event.approval.reason);
      } else if (event.type === "feedback") {
        const { turn, rating, comment } = event;
        if (rating) this.#ratings.set(turn, { rating, ...(comment && { comment }) });
        else this.#ratings.delete(turn);
      }
    }
  }

  /** All calls of the conversation that a person has refused. */
  get refused(): LabelledCall[] {
    return [...this.#calls.values()].filter((one) => one.refused);
  }

  /** Labels a call as the model has made it. A question may hold its input with the schema's defaults. */
  call(turn: string, { id, name, input }: ConversationCall): LabelledCall {
    return { ...this.#calls.get(`${turn} ${id}`), name, input };
  }

  feedback(turn: string): { readonly rating: Rating; readonly comment?: string } | undefined {
    return this.#ratings.get(turn);
  }

  #add(turn: string, { id, name, input }: ConversationCall): string {
    this.#calls.set(`${turn} ${id}`, { name, input, approval: "needed" });
    return `${turn} ${id}`;
  }

  #refuse(key: string | undefined, reason: string | undefined): void {
    const call = this.#calls.get(key ?? "");
    if (call) this.#calls.set(key!, { ...call, refused: { ...(reason && { reason }) } });
  }
}
