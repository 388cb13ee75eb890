import { jsonDigest } from "../json/canonical-json.ts";
import { withCalls, withResults } from "./changed.ts";
import type { PromptMessage } from "./message.ts";
import { isSegment, joinParts, oncePerSegment, partsOf, sameSegment } from "./segments.ts";
import type { AnsweredCall } from "./tool-call.ts";

/** Mistral takes exactly nine letters and digits as the id of a call, and the other providers take those too. */
const ID_LENGTH = 9;

/**
 * Gives each tool call of a conversation a unique id. Some servers name every call `call_0` or leave the id empty, and others refuse a
 * conversation with such ids. The same calls in the same order get the same ids in every process.
 */
export class CallIds {
  readonly #used = new Set([""]);

  /** @param before the conversation so far */
  constructor(before: readonly PromptMessage[] = []) {
    for (const part of partsOf(before)) for (const id of idsOf(part)) this.claim(id);
  }

  /** Reserves these distinct tool call ids and returns true if all are unused. Otherwise reserves none. */
  claimAll(ids: readonly string[]): boolean {
    if (ids.some((id) => this.#used.has(id))) return false;
    for (const id of ids) this.#used.add(id);
    return true;
  }

  /** Reserves and returns the tool call id if it is unused, and otherwise a new id derived from it. */
  claim(id: string): string {
    let own = id;
    while (this.#used.has(own)) own = jsonDigest([own, this.#used.size]).slice(0, ID_LENGTH);
    this.#used.add(own);
    return own;
  }

  /** Gives a call and its result a unique id. */
  own({ call, result }: AnsweredCall): AnsweredCall {
    const id = this.claim(call.id);
    return { call: withId(call, id), result: withId(result, id) };
  }
}

/** Repairs a conversation so that providers accept it: makes call ids unique, and drops empty assistant messages. */
export function acceptable(messages: readonly PromptMessage[]): PromptMessage[] {
  const ids = new CallIds();
  const accept = (part: readonly PromptMessage[]): readonly PromptMessage[] =>
    isSegment(part) && isAcceptable(part) && ids.claimAll(idsOf(part)) ? part : accepted(part, ids);
  return joinParts(partsOf(messages).map(accept));
}

const idsOf = oncePerSegment((part: readonly PromptMessage[]) =>
  part.flatMap((message) => callsOf(message).map(({ id }) => id)),
);

const isAcceptable = oncePerSegment(
  (part: readonly PromptMessage[]) => sameSegment(part, accepted(part, new CallIds())) === part,
);

function accepted(messages: readonly PromptMessage[], ids: CallIds): PromptMessage[] {
  let open: { readonly given: string; readonly own: string }[] = [];
  const ownOf = (id: string): string => {
    const at = open.findIndex(({ given }) => given === id);
    return at < 0 ? id : open.splice(at, 1)[0]!.own;
  };
  const all: PromptMessage[] = [];
  for (const message of messages) {
    if (message.role === "tool") {
      all.push(withResults(message, (one) => withId(one, ownOf(one.id))));
    } else if (message.role === "assistant" && message.toolCalls?.length) {
      const calls = message.toolCalls.map(({ id }) => ({ given: id, own: ids.claim(id) }));
      all.push(withCalls(message, (call, i) => withId(call, calls[i]!.own)));
      open = calls;
    } else if (message.role !== "assistant" || /\S/.test(message.text) || message.native)
      all.push(message);
  }
  return all;
}

/** Returns the call or result with the given id, copying it only if the id changes. */
export function withId<T extends { readonly id: string }>(named: T, id: string): T {
  return named.id === id ? named : { ...named, id };
}

function callsOf(message: PromptMessage) {
  return (message.role === "assistant" && message.toolCalls) || [];
}
