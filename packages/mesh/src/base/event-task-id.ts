import { hash } from "node:crypto";
import { BoundedMap, escapeKey, hexToUlid } from "@plexus/core";

// The id of an event's task has a mark, so that a backup can recognize the task by its subject even if the message is encrypted.
const MARK = "EVENT0";
const MARK_AT = 10;
const dispatchers = /* @__PURE__ */ new BoundedMap<string, string>(1_024);
const TENANT_SUFFIX = / tenant:[\w-]{22}$/;
export const HEADER_ID = /^[!-~]{1,255}$/;

/** An event's id in the form in which a header of the broker can store it. */
export function storedEventId(id: string): string {
  return HEADER_ID.test(id) ? id : escapeKey(id);
}

/** A publisher appends this to a stated id in `Nats-Msg-Id`, so that tenants share no ids. */
export function tenantSuffix(tenant: string | undefined): string {
  return tenant === undefined ? "" : ` tenant:${hash("sha256", tenant, "base64url").slice(0, 22)}`;
}

/** The id in a header `Nats-Msg-Id`, without the suffix of its tenant. */
export function givenEventId(header: string | undefined): string | undefined {
  return header?.replace(TENANT_SUFFIX, "");
}

/** Derives the id of an event's task from a text that identifies the subscription and the event. */
export function eventTaskId(identity: string): string {
  const id = hexToUlid(hash("sha256", identity, "hex").slice(0, 32));
  return id.slice(0, MARK_AT) + MARK + id.slice(MARK_AT + MARK.length);
}

/** The id of the task that retries an event's dead letter with another input. A dispatcher can derive it after the letter is gone. */
export function editedTaskId(id: string): string {
  return eventTaskId(`${id} edited`);
}

export function isEventTask(id: string): boolean {
  return id.startsWith(MARK, MARK_AT);
}

/** The client id that gets the notifications of a capability's event tasks. The host that dispatches the events subscribes to it. */
export function dispatcherOf(agent: string, capability: string): string {
  const name = `${agent}.${capability}`;
  return dispatchers.getOrInsertComputed(
    name,
    () => `events-${hash("sha256", name, "hex").slice(0, 16)}`,
  );
}
