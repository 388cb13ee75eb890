import { token } from "@plexus/core";
import { WorkspaceJournal } from "./journal/journal.ts";
import type { WorkspaceHandlers, WorkspaceMesh, WorkspaceOwner } from "./base/mesh-port.ts";
import { workspaceHandlers } from "./owner/owner.ts";
import { WorkspaceReader } from "./journal/reader.ts";
import { WorkspaceServices } from "./base/services.ts";
import { Workspace, type WorkspaceOptions } from "./client/workspace.ts";

/** The workspaces that one process uses or hosts. */
export class LocalWorkspaces {
  readonly #services: WorkspaceServices;
  readonly #journals = new Map<string, WorkspaceJournal>();

  constructor(mesh: WorkspaceMesh) {
    this.#services = new WorkspaceServices(mesh);
  }

  /** The command handlers that the owner of a workspace runs. */
  get handlers(): WorkspaceHandlers {
    return workspaceHandlers(this.#services);
  }

  /** @param agent the author of the handle's commits, unless the options name another */
  open(
    name: string,
    agent: string,
    ownerOf: (name: string) => WorkspaceOwner,
    options: WorkspaceOptions,
  ): Workspace {
    const owner = ownerOf(name);
    token("Workspace", name);
    const journal = this.#journals.getOrInsertComputed(
      name,
      () => new WorkspaceJournal(this.#services, name),
    );
    const reader = new WorkspaceReader(this.#services, journal, owner);
    const by = options.agent ?? agent;
    return new Workspace(name, by, reader, options, (other) => this.open(other, by, ownerOf, {}));
  }
}
