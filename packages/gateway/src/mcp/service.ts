import type { Caller } from "../facade/caller.ts";
import type { Facade } from "../facade/facade.ts";
import type { McpChange, McpSettings } from "./options.ts";
import { Resources } from "./resources.ts";
import type { Era } from "./results.ts";
import { Changes } from "./shared.ts";
import { Tools } from "./tools.ts";

/** What all MCP clients of one process share. */
export interface Service {
  readonly facade: Facade;
  readonly settings: McpSettings;
  readonly info: { readonly name: string; readonly version: string };
  readonly tools: Tools;
  readonly resources: Resources;
  /** They hear the changes of what `extend` adds. */
  readonly listeners: Set<(change: McpChange) => void>;
  close(): Promise<void>;
}

/** A client, and what depends on the way by which it has come. */
export interface Peer {
  readonly caller: Caller;
  readonly view: string | undefined;
  readonly era: Era;
  /** Whether the end of its connection means that it cancels a task. */
  leavingCancels?(): boolean;
  /** Resolves when it has read what was sent. */
  drained?(): Promise<void> | undefined;
  /** Its request waits for this task. */
  awaits?(task: string): void;
  readonly subscribe?: (uri: string, wanted: boolean) => Promise<void>;
}

export async function openService(facade: Facade, settings: McpSettings): Promise<Service> {
  const listeners: Service["listeners"] = new Set();
  const changes =
    settings.extend &&
    (await facade.mesh.subscribe(Changes, (change) => listeners.forEach((one) => one(change))));
  return {
    facade,
    settings,
    info: { name: "plexus", version: "1" },
    tools: new Tools(facade.catalog, settings),
    resources: new Resources(),
    listeners,
    close: async () => changes?.unsubscribe(),
  };
}
