// What the user has written and the server lacks. IndexedDB keeps it, with its files, across reloads.
// Each key begins with the id of its chat and a slash. With a login, delete this database at the logout.
import { useState } from "react";

function resultOf<T>(request: IDBRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    request.addEventListener("success", () => resolve(request.result));
    request.addEventListener("error", () => reject(request.error));
  });
}

const kept = new Map<string, unknown>();

async function load(): Promise<IDBDatabase> {
  const opening = indexedDB.open("chat");
  opening.addEventListener("upgradeneeded", () => opening.result.createObjectStore("kept"));
  const opened = await resultOf(opening);
  const rows = await resultOf(opened.transaction("kept").objectStore("kept").getAll());
  for (const [key, value] of rows) kept.set(key, value);
  return opened;
}

// A browser that allows no storage keeps everything until the next reload.
const database = await load().catch(() => undefined);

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
}

export const keptAt = (key: string) => kept.get(key);

export function keptUnder<T>(prefix: string): [key: string, value: T][] {
  return [...kept].filter(([key]) => key.startsWith(prefix)) as [string, T][];
}

/** Like useState, for a text or a list that outlives its component. An empty one is not kept. */
export function useKept<T extends string | unknown[]>(
  key: string,
): [T | undefined, (value: T) => void] {
  const [value, setValue] = useState(keptAt(key) as T | undefined);
  function set(next: T): void {
    keep(key, next.length > 0 ? next : undefined);
    setValue(next);
  }
  return [value, set];
}
