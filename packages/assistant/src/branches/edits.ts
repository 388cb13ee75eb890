import {
  MeshError,
  quote,
  type MessageEntry,
  type ThreadCall,
  type ThreadKeeper,
} from "@plexus/core";
import type { Assistant } from "../assistant.ts";
import { findOnAnyBranch } from "../client/backwards.ts";
import { decisions } from "../host/commands.ts";
import { INPUTS, parse } from "../log/protocol/command-inputs.ts";
import type { HostAccess } from "../host/conversation-host.ts";
import { stopIfOvertaken } from "../host/delayed-inputs.ts";
import type { OwnedLog } from "../host/owned-log.ts";
import { rewindReceipt } from "../log/branch.ts";
import type { Taken } from "../log/protocol/commands.ts";
import { digestOf, type ConversationState } from "../log/state.ts";
import { firstAskedBy } from "./colleagues.ts";
import { cutBefore, cutBehind, findAnswer, findMessage } from "./cut.ts";
import { rewind, type RewindColleagues } from "./rewinder.ts";

/** The commands `edit`, `redo`, `switchBranch` and `rewind`. */
export function editHandlers(
  assistant: Assistant,
  conversationHost: HostAccess,
  colleagues: RewindColleagues,
): ThreadKeeper["handlers"] {
  const decide = decisions(assistant);

  /** Validates a message before anything is stopped for it, and returns its entry without adding it. */
  function trySend({ state }: OwnedLog, input: unknown, id: string): MessageEntry {
    let entry: unknown;
    const idle: ConversationState = { ...state, waiting: [], receipts: new Map() };
    const trial = { state: idle, position: 0, add: (one: unknown) => (entry = one) };
    decide.send(trial as unknown as OwnedLog, input, id);
    return entry as MessageEntry;
  }

  async function edit(input: unknown, call: ThreadCall): Promise<Taken> {
    const { id } = call;
    const { replaces, comparedAt } = parse(INPUTS.replacing, input);
    let digest: unknown;
    return rewind<Taken>(conversationHost, colleagues, call, {
      replaces,
      comparedAt,
      check(log) {
        const { receipts } = log.state;
        digest ??= digestOf(trySend(log, input, id));
        // An edit that keeps its message's id is a retry only if the last edit of that message had the same content.
        const isRepeated =
          id === replaces
            ? receipts.has(rewindReceipt(id)) && receipts.get(id)?.[1] === digest
            : receipts.has(id);
        return isRepeated ? decide.send(log, input, id) : undefined;
      },
      find: (stored) => findMessage(stored, replaces),
      cut: cutBefore,
      finish(log, after) {
        // Earlier messages that no model has read on this branch share a turn with the edit.
        const joins = log.state.waiting.length > 0 && { whileBusy: "steer" };
        const taken = decide.send(log, { ...(input as object), ...joins }, id);
        stopIfOvertaken(log, call);
        return { ...taken, after };
      },
    });
  }

  async function redo(input: unknown, call: ThreadCall): Promise<Taken> {
    const { id } = call;
    const { replaces, comparedAt } = parse(INPUTS.replacing, input);
    return rewind<Taken>(conversationHost, colleagues, call, {
      replaces,
      comparedAt,
      regenerates: true,
      check: (log) => (log.state.receipts.has(id) ? decide.regenerate(log, input, id) : undefined),
      find: (stored) => findAnswer(stored, replaces),
      async cut(stored, { position }) {
        const cut = await cutBehind(stored, position);
        // Validate with a dry run now: `finish` must not fail, because the rewind entry is appended by then.
        const idle = { state: { ...cut.state, waiting: [] }, position, add: () => undefined };
        decide.regenerate(idle as unknown as OwnedLog, input, id);
        return cut;
      },
      finish: (log, after) => ({ ...decide.regenerate(log, input, id), after }),
    });
  }

  async function switchBranch(input: unknown, call: ThreadCall): Promise<null> {
    const { to, replaces, comparedAt } = parse(INPUTS.switchBranch, input);
    return rewind<null>(conversationHost, colleagues, call, {
      replaces,
      comparedAt,
      check: ({ state }) => (state.receipts.has(rewindReceipt(call.id)) ? null : undefined),
      async find(stored) {
        const found = await findOnAnyBranch(stored, new Set([to]));
        if (found) return found.end;
        throw new MeshError("INVALID_INPUT", `The conversation has no answer for ${quote(to)}.`);
      },
      // The abandoned range covers the later `rewind` entries too, which undoes them.
      cut: (stored, { position }) => cutBehind(stored, position),
      finish: () => null,
    });
  }

  async function forget(input: unknown, call: ThreadCall): Promise<null> {
    const turns = new Set(parse(INPUTS.rewind, input).turns);
    const first = await firstAskedBy({ store: conversationHost.store, thread: call.thread }, turns);
    if (first?.event.type !== "message") return null;
    const { id: replaces } = first.event;
    return rewind<null>(conversationHost, colleagues, call, {
      replaces,
      check: ({ state }) => (state.receipts.has(rewindReceipt(call.id)) ? null : undefined),
      find: (stored) => findMessage(stored, replaces),
      cut: cutBefore,
      finish: () => null,
    });
  }

  return { edit, redo, switchBranch, rewind: forget };
}
