import { ASSISTANT_PREFIX, isMeshError, type ConversationOwner } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import { Conversation, nameOf, ownerOf } from "../client/conversation.ts";
import { listConversations, type ConversationList, type ListOptions } from "../client/list.ts";
import type { ReaderView } from "../client/source.ts";
import { DEFAULT_SHOWN, narrowed, shownBy, type Shown } from "../log/shown.ts";
import { requestError } from "./customer-errors.ts";
import { customerEvent } from "./customer-view.ts";
import { EXPIRED } from "./request-lifetime.ts";
import { withMetadata, type MessageMetadata } from "./message-metadata.ts";

/** For each mesh, the `show` settings that the hosts of its assistants last announced. */
const announced = new WeakMap<Mesh, Map<string, Shown>>();

/** A conversation whose events, pages and errors have passed the customers' view. Every outside protocol reads through it. */
export function customerConversation(
  mesh: Mesh,
  assistant: Assistant | string,
  id: string,
  owner: ConversationOwner,
  metadataOf?: MessageMetadata,
): Conversation {
  const address = { id, ...ownerOf(owner) };
  const view = viewOf(mesh, assistant);
  return new Conversation(mesh, assistant, address, withMetadata(view, metadataOf, mesh));
}

/** Lists a customer's conversations, without the application's metadata. Its errors have passed the customers' view. */
export async function customerConversations(
  mesh: Mesh,
  assistant: Assistant | string,
  options: ListOptions,
): Promise<ConversationList> {
  const list = await listConversations(mesh, assistant, options).catch((error: unknown) => {
    throw viewOf(mesh, assistant).error(error);
  });
  const conversations = list.conversations.map((one) => {
    const { metadata: _, ...shown } = one;
    return shown;
  });
  return { ...list, conversations };
}

/**
 * Returns the strictest `show` setting of an assistant's live hosts, and caches it for times when no host runs. The setting also applies to
 * entries that were stored before it was made. Returns undefined if no host has been seen.
 */
export function learnShown(mesh: Mesh, assistant: string): Shown | undefined {
  const known = announced.getOrInsertComputed(mesh, () => new Map<string, Shown>());
  const hosts = mesh.closed ? [] : mesh.agents.list(ASSISTANT_PREFIX + assistant);
  const settings = hosts.map(({ shows }) => shows ?? DEFAULT_SHOWN);
  if (settings.length > 0) known.set(assistant, settings.reduce(narrowed));
  return known.get(assistant);
}

function viewOf(mesh: Mesh, assistant: Assistant | string): ReaderView {
  const name = nameOf(assistant);
  const defined = typeof assistant === "string" ? undefined : shownBy(assistant.show);
  let current: Shown | undefined;
  const learn = () => {
    const ofHosts = learnShown(mesh, name);
    current = defined ? narrowed(defined, ofHosts) : ofHosts;
  };
  return {
    event(event) {
      // A stream may outlast a deploy, so refresh the setting. Skip frequent events: text has no setting, and deltas follow a start.
      if (event.type !== "text" && !(event.type === "part" && "delta" in event.piece)) learn();
      return customerEvent(event, current);
    },
    error(err) {
      if (!isMeshError(err)) return err;
      learn();
      const shown = requestError(err, current ?? DEFAULT_SHOWN);
      if (shown !== err) {
        const text = `a customer's request to assistant ${name} has failed: ${err.message}`;
        // A flood of requests must not become a flood of warnings, and an open page's stream expires every 20 s.
        const isRoutine = err.code === "OVERLOADED" || err === EXPIRED;
        mesh.log[isRoutine ? "debug" : "warn"]({ err, assistant: name }, text);
      }
      return shown;
    },
  };
}
