import { hash, randomUUID } from "node:crypto";
import {
  MeshError,
  canceledError,
  canonicalJson,
  conversationAt,
  conversationThread,
  jsonDigest,
  type ConversationEntry,
  type ThreadCall,
  type ThreadKeeper,
} from "@plexus/core";
import type { Log } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import { importedEntries } from "../formats/import.ts";
import { INPUTS, parse } from "../log/protocol/command-inputs.ts";
import type { HostAccess } from "../host/conversation-host.ts";
import type { OwnedLog } from "../host/owned-log.ts";
import { COPIED, COPYING, type Origin } from "../log/copy.ts";
import { withModelOutputs } from "../team/imported-results.ts";
import { definedTools } from "../team/imported-tools.ts";
import { forkOf } from "./fork.ts";

/** The entries that fill an empty conversation. */
export interface Copy {
  /** Returned to the caller, who does not see the log of the host. */
  readonly warning?: string | undefined;
  readonly budgetOf?: string;
  /** Yields functions that each add the entries of one write. */
  writes(log: OwnedLog): AsyncIterable<() => void> | Iterable<() => void>;
}

const ENTRIES_PER_WRITE = 2_000;

/** The commands `import` and `fork`, which go to the conversation that they fill, and the part of a hand-off in an import. */
export function copyHandlers(
  conversationHost: HostAccess,
  assistant: Assistant,
  logger: Log,
  mesh?: Mesh,
): ThreadKeeper["handlers"] {
  /** The running copies by thread. A caller resends its command if the response is slow, and the retry then joins the same work. */
  const running = new Map<
    string,
    { readonly digest: string; readonly done: Promise<string | null> }
  >();

  function once(
    call: ThreadCall,
    digest: string,
    plan: () => Copy | Promise<Copy>,
  ): Promise<string | null> {
    const other = running.get(call.thread);
    if (other) return other.digest === digest ? other.done : Promise.reject(taken());
    const done = fill(conversationHost, call, digest, plan).finally(() =>
      running.delete(call.thread),
    );
    running.set(call.thread, { digest, done });
    return done;
  }

  return {
    async import(input, call) {
      const { messages: text, context } = parse(INPUTS.import, input);
      const messages = JSON.parse(text) as unknown[];
      return once(call, hash("sha256", canonicalJson(messages)), async () => {
        const site = { assistant, thread: call.thread, context, log: logger, mesh };
        let warning: string | undefined;
        const onWithheld = (reason: string) => void (warning = reason);
        const entries = await withModelOutputs({ ...site, onWithheld }, importedEntries(messages));
        return { warning, writes: (log) => inWrites(log, entries) };
      });
    },
    async modelOutputs(input) {
      const { results, ...given } = parse(INPUTS.modelOutputs, input);
      await using opened = new AsyncDisposableStack();
      const { convert, ...tools } = await definedTools(
        { ...given, assistant, log: logger },
        opened,
      );
      return { ...tools, outputs: await convert(results) };
    },
    async fork(input, call) {
      const { source, before } = parse(INPUTS.fork, input);
      // A fork can copy only a conversation of the same user and tenant.
      const thread = conversationThread({ ...conversationAt(call.thread), id: source });
      const plan = () => forkOf({ store: conversationHost.store, thread }, before);
      return once(call, jsonDigest([thread, before ?? null]), plan);
    },
  };
}

function* inWrites(log: OwnedLog, entries: readonly ConversationEntry[]) {
  for (let from = 0; from < entries.length; from += ENTRIES_PER_WRITE)
    yield () => entries.slice(from, from + ENTRIES_PER_WRITE).forEach((one) => log.add(one));
}

async function fill(
  conversationHost: HostAccess,
  call: ThreadCall,
  digest: string,
  plan: () => Copy | Promise<Copy>,
): Promise<string | null> {
  const { origin, copying } = await conversationHost.decide(call, ({ state }) => ({ ...state }));
  if (origin?.digest === digest) return null;
  const copy = await plan();
  const discard = () => conversationHost.delete({ ...call, id: randomUUID(), audit: undefined });
  // An earlier import or fork stopped halfway, so delete the partial copy first.
  if (copying) await discard();
  const { budgetOf } = copy;
  try {
    await conversationHost.hold(call, (log) =>
      write(log, copy, { digest, ...(budgetOf && { budgetOf }) }),
    );
  } catch (error) {
    const isPartial = conversationHost.decide(call, ({ state }) => state.copying);
    await isPartial.then((is) => is && discard()).catch(() => undefined);
    throw error;
  }
  return copy.warning ?? null;
}

async function write(log: OwnedLog, copy: Copy, origin: Origin): Promise<void> {
  const { state } = log;
  if (state.title !== undefined || state.lastTurn || state.origin || state.edits) throw taken();
  const step = (add: () => void, isLast: boolean) => {
    if (!state.copying) throw canceledError("The conversation was deleted.");
    log.batch(add, isLast);
    return log.stored();
  };
  log.add(COPYING);
  for await (const add of copy.writes(log)) await step(() => (add(), log.add(COPYING)), false);
  await step(() => log.add(COPIED.of(origin)), true);
}

function taken(): MeshError {
  const text = "The conversation exists already. An import or a fork needs an unused id.";
  return new MeshError("CONFLICT", text, { retryable: false });
}
