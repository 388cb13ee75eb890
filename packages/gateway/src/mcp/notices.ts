import { MeshError, isObject } from "@plexus/core";
import type { Caller } from "../facade/caller.ts";
import type { McpChange } from "./options.ts";
import { addressOf, isMeshUri } from "./resources.ts";
import type { Service } from "./service.ts";

const MAX_URIS = 100;
const MAX_CHARACTERS = 8_000;
/** Changes within this time are merged into one notification. */
const GATHER_MS = 50;

/** Throws unless the caller may subscribe to all these resources. */
export function checkSubscriptions(caller: Caller, uris: readonly string[]): void {
  if (uris.length > MAX_URIS || uris.join("").length > MAX_CHARACTERS) {
    throw new MeshError(
      "INVALID_INPUT",
      `A client may subscribe to ${MAX_URIS} resources, whose addresses have ${MAX_CHARACTERS} characters together.`,
    );
  }
  for (const uri of uris) if (isMeshUri(uri)) addressOf(caller, uri);
}

/** The resources that a `subscriptions/listen` names. The SDK refuses a malformed one. */
export function urisIn(params: unknown): string[] {
  const filter = isObject(params) && params["notifications"];
  const uris: unknown = isObject(filter) && filter["resourceSubscriptions"];
  return Array.isArray(uris) ? uris.filter((one) => typeof one === "string") : [];
}

export function notificationOf(change: McpChange) {
  return typeof change === "string"
    ? { method: `notifications/${change}/list_changed` }
    : { method: "notifications/resources/updated", params: { uri: change.uri } };
}

/** Notifies one client of changes to the tools and resources that it may see. */
export class Notices {
  readonly #service: Service;
  readonly #caller: Caller;
  readonly #notify: (change: McpChange) => void;
  readonly #unwatch: () => void;
  readonly #followed = new Map<string, Promise<() => void>>();
  readonly #due = new Map<string, McpChange>();
  #timer: NodeJS.Timeout | undefined;
  #closed = false;

  constructor(service: Service, caller: Caller, tell: (change: McpChange) => void) {
    this.#service = service;
    this.#caller = caller;
    this.#notify = tell;
    let known = caller.agentsAndAssistants();
    this.#unwatch = service.facade.catalog.watch(() => {
      const now = caller.agentsAndAssistants();
      if (now.length !== known.length || now.some((one, at) => one !== known[at]))
        this.note("tools");
      known = now;
    });
    service.listeners.add(this.note);
  }

  readonly note = (change: McpChange): void => {
    if (typeof change !== "string" && !this.#followed.has(change.uri)) return;
    this.#due.set(JSON.stringify(change), change);
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined;
      for (const one of this.#due.values()) this.#notify(one);
      this.#due.clear();
    }, GATHER_MS);
  };

  /** Replaces the set of subscribed resources. Resolves, once no change can be missed, with the newly added URIs. */
  async follow(uris: readonly string[]): Promise<string[]> {
    if (this.#closed) return [];
    checkSubscriptions(this.#caller, uris);
    for (const uri of this.#followed.keys()) if (!uris.includes(uri)) this.#drop(uri);
    const added = [...new Set(uris)].filter((uri) => !this.#followed.has(uri));
    for (const uri of added) {
      const following = isMeshUri(uri)
        ? this.#service.resources.follow(this.#caller, uri, () => this.note({ uri }))
        : Promise.resolve(() => undefined);
      this.#followed.set(uri, following);
      following.catch(() => this.#followed.get(uri) === following && this.#followed.delete(uri));
    }
    await Promise.all(this.#followed.values());
    return added;
  }

  close(): void {
    this.#closed = true;
    this.#unwatch();
    this.#service.listeners.delete(this.note);
    clearTimeout(this.#timer);
    for (const uri of this.#followed.keys()) this.#drop(uri);
  }

  #drop(uri: string): void {
    this.#followed.get(uri)!.then(
      (stop) => stop(),
      () => undefined,
    ); // follow() has already reported the error
    this.#followed.delete(uri);
  }
}
