// Keeps the drafts and unsent messages, with their files, in IndexedDB, so that they outlast a reload.
// Each user has a database of their own. Each key begins with the id of its chat and a slash.
import { useSyncExternalStore } from "react";
import { OWNER } from "./api.ts";

function resultOf<T>(request: IDBRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    request.addEventListener("success", () => resolve(request.result));
    request.addEventListener("error", () => reject(request.error));
  });
}

const kept = new Map<string, unknown>();
const listeners = new Set<() => void>();

async function load(): Promise<IDBDatabase> {
  const opening = indexedDB.open(`chat ${OWNER}`);
  opening.addEventListener("upgradeneeded", () => opening.result.createObjectStore("kept"));
  const opened = await resultOf(opening);
  const rows = await resultOf(opened.transaction("kept").objectStore("kept").getAll());
  for (const [key, value] of rows) kept.set(key, value);
  return opened;
}

// Without a user, or in a browser that allows no storage, everything is kept until the next reload.
const database = OWNER ? await load().catch(() => undefined) : undefined;

// Another tab has deleted a chat. This tab leaves it, because followChat would repeat its unsent messages.
const deletions = new BroadcastChannel(`deleted chats ${OWNER}`);
deletions.addEventListener("message", ({ data: chat }) => {
  for (const [key] of keptUnder(`${chat}/`)) keep(key, undefined);
  if (location.hash === `#${chat}`) location.replace("#");
});

/** Forgets what any tab has kept for a chat. */
export function forgetChat(chat: string): void {
  for (const [key] of keptUnder(`${chat}/`)) kept.delete(key);
  const keys = IDBKeyRange.bound(`${chat}/`, `${chat}/\uffff`);
  database?.transaction("kept", "readwrite").objectStore("kept").delete(keys);
  // oxlint-disable-next-line unicorn/require-post-message-target-origin -- a BroadcastChannel takes none
  deletions.postMessage(chat);
}

/** Keeps a value, or forgets its key if the value is undefined. */
export function keep(key: string, value: unknown): void {
  const store = database?.transaction("kept", "readwrite").objectStore("kept");
  if (value === undefined) {
    kept.delete(key);
    store?.delete(key);
  } else {
    kept.set(key, value);
    store?.put([key, value], key);
  }
  store?.transaction.commit();
  for (const listener of listeners) listener();
}

function subscribe(listener: () => void): () => void {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

export const keptAt = (key: string) => kept.get(key);

export function keptUnder<T>(prefix: string): [key: string, value: T][] {
  return [...kept].filter(([key]) => key.startsWith(prefix)) as [string, T][];
}

/** Like useState, for a text or a list that outlives its component. An empty one is not kept. */
export function useKept<T extends string | unknown[]>(
  key: string,
): [T | undefined, (value: T) => void] {
  const value = useSyncExternalStore(subscribe, () => keptAt(key) as T | undefined);
  return [value, (next) => keep(key, next.length > 0 ? next : undefined)];
}
