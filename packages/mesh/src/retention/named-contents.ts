import { Workspaces, type WorkspaceState } from "@plexus/core";
import { FENCE, readCommand } from "../data/partitions/record.ts";
import { claimSubjects, claimedAs, readClaim, type Claim } from "../data/workspace/claims.ts";
import type { Aged, Pass } from "./pass.ts";

type State = WorkspaceState;
type Fold = (state: State, data: unknown) => State;

/** The hashes of the file contents that workspaces still refer to, which a prune must keep. */
export class NamedContents {
  readonly #pass: Pass;
  readonly #hashes = new Set<string>();
  readonly #claimed = new Set<string>();
  /** The sequence of each workspace's last record. */
  readonly #ends = new Map<string, number>();
  #next = 1;
  #nextClaim = 1;

  private constructor(pass: Pass) {
    this.#pass = pass;
  }

  static async read(pass: Pass, { cutoff }: Aged): Promise<NamedContents> {
    const named = new NamedContents(pass);
    const states = new Map<string, State>();
    const folds = Workspaces.fold as Readonly<Record<string, Fold>>;
    for await (const { key, type, data, storedAt } of named.#events()) {
      pass.throwIfCanceled();
      // Keep the contents in each workspace's state at the cutoff, and the contents in every later event.
      if (storedAt > cutoff) named.#collect(data);
      else states.set(key, folds[type]!(states.get(key) ?? Workspaces.initial(key), data));
    }
    for (const state of states.values()) named.#collect(state);
    return named;
  }

  has(hash: string): boolean {
    return this.#hashes.has(hash) || this.#claimed.has(claimedAs(hash));
  }

  /** Reads new commits, and the claims that announce commits. Claims first: a claim is replaced only after its commit is in the journal. */
  async catchUp(): Promise<void> {
    const claims = await this.#claims();
    for await (const { data } of this.#events()) this.#collect(data);
    for (const { workspace, after, hashes } of claims) {
      if (after < (this.#ends.get(workspace) ?? 0)) continue;
      for (const hash of hashes) this.#claimed.add(hash);
    }
  }

  async #claims(): Promise<Claim[]> {
    const pass = this.#pass;
    const { store, runtime } = pass.session.entities.servicesOf(Workspaces.name);
    const claims: Claim[] = [];
    if ((await pass.streams.info(store.snapshots)) === undefined) return claims;
    const all = claimSubjects(runtime.subjects);
    for await (const { data, sequence } of pass.messages(store.snapshots, all, this.#nextClaim)) {
      this.#nextClaim = sequence + 1;
      claims.push(readClaim(data));
    }
    return claims;
  }

  async *#events() {
    const { session, streams } = this.#pass;
    const { store, runtime } = session.entities.servicesOf(Workspaces.name);
    await store.assertUnshared();
    if ((await streams.info(store.journal)) === undefined) return;
    const all = runtime.subjects.logOf(Workspaces.name);
    for await (const message of this.#pass.messages(store.journal, all, this.#next)) {
      this.#next = message.sequence + 1;
      if (message.subject.endsWith(`.${FENCE}`)) continue;
      const { key, events } = readCommand(message.data);
      const { storedAt } = message;
      this.#ends.set(key, message.sequence);
      for (const event of events)
        yield { key, type: event[0], data: Workspaces.types.read(event), storedAt };
    }
  }

  #collect(value: unknown): void {
    if (typeof value !== "object" || value === null) return;
    for (const [name, inner] of Object.entries(value)) {
      if (name === "hash" && typeof inner === "string") this.#hashes.add(inner);
      else this.#collect(inner);
    }
  }
}
