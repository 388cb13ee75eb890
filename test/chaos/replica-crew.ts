import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { replicaKey, replicate, type MachineClient, type MachineReplicaStatus } from "@plexus/mesh";
import { spawnNode, type NodeProcess } from "@plexus/testing";
import { Chain } from "./chain.ts";

export const NAMES = ["a", "b", "c", "d"];

type Report = MachineReplicaStatus & typeof Chain.initial & { readonly name: string };

/** Four replicas of the chain, each a process with its own key and directory. */
export class ReplicaCrew implements AsyncDisposable {
  readonly processes = new Map<string, NodeProcess>();
  readonly reports: Report[] = [];
  readonly #started: NodeProcess[] = [];
  readonly #folder = mkdtempSync(join(tmpdir(), "plexus-replicas-"));
  readonly #keys = new Map(NAMES.map((name) => [name, replicaKey()]));
  readonly #replicas = Object.fromEntries(
    [...this.#keys].map(([name, key]) => [name, key.publicKey]),
  );
  readonly #via: string;

  constructor(via: string) {
    this.#via = via;
  }

  get primary(): string {
    return this.reports.findLast(({ primary }) => primary)?.primary ?? "a";
  }

  /** What replicas have logged as errors: that they have diverged, or stopped. */
  get errors(): string[] {
    return this.#started
      .flatMap((one) => one.stderr().split("\n"))
      .filter((line) => line.includes('"level":50'));
  }

  async start(name: string, seed = 0): Promise<void> {
    const options = {
      replicas: this.#replicas,
      key: this.#keys.get(name)!.secret,
      via: this.#via,
      directory: join(this.#folder, name),
      seed,
    };
    const started = spawnNode(new URL("agents/replica.ts", import.meta.url), {
      env: { REPLICA: JSON.stringify(options), NODE_COMPILE_CACHE: join(this.#folder, "compiled") },
    });
    this.processes.set(name, started);
    this.#started.push(started);
    void this.#follow(name, started);
    await started.waitForLine("{");
  }

  client(): Promise<MachineClient<number, number>> {
    return replicate(Chain, { replicas: this.#replicas }).client({
      key: this.#keys.get("a")!.secret,
      via: this.#via,
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#started.map((one) => one.kill()));
    rmSync(this.#folder, { recursive: true, force: true });
  }

  async #follow(name: string, replica: NodeProcess): Promise<void> {
    for await (const line of replica.lines())
      this.reports.push({ ...(JSON.parse(line) as Report), name });
  }
}
