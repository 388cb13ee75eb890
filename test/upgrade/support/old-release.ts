import { execFile } from "node:child_process";
import { cpSync, mkdtempDisposableSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { promisify } from "node:util";
import type * as Assistant from "@plexus/assistant";
import type * as Core from "@plexus/core";
import type * as MeshPackage from "@plexus/mesh";
import { spawnNode, type NodeProcess } from "@plexus/testing";
import type * as Workflow from "@plexus/workflow";
import { neutral } from "../../support/cli.ts";
import { keptLogger } from "../../support/test-log.ts";
import { PROGRAMS, type Place } from "./processes.ts";
import { buildRelease, type Release } from "./releases.ts";

const NOWHERE: Place = { broker: { url: "" }, name: "" };

/** Runs the code of a release on one mesh. Its packages have today's types, which may not fit. */
export class OldRelease implements AsyncDisposable {
  readonly place: Place;
  readonly #programs: string;
  readonly #require: NodeJS.Require;
  readonly #processes: NodeProcess[] = [];
  readonly #opened = new AsyncDisposableStack();

  /** @param place may be left out if nothing is to connect */
  static async open(release: Release, place = NOWHERE): Promise<OldRelease> {
    return new OldRelease(await buildRelease(release), place);
  }

  private constructor(folder: string, place: Place) {
    this.place = place;
    this.#programs = this.#opened.use(mkdtempDisposableSync(join(folder, "programs-"))).path;
    cpSync(PROGRAMS, this.#programs, { recursive: true });
    // Node loads the release, because vitest would resolve its imports to today's packages.
    this.#require = createRequire(join(this.#programs, "index.js"));
  }

  get core(): typeof Core {
    return this.#require("@plexus/core") as typeof Core;
  }

  get workflow(): typeof Workflow {
    return this.#require("@plexus/workflow") as typeof Workflow;
  }

  get assistant(): typeof Assistant {
    return this.#require("@plexus/assistant") as typeof Assistant;
  }

  /** The exports of a module in `programs/`, such as contracts, as the release makes them. */
  // oxlint-disable-next-line typescript/no-unnecessary-type-parameters
  module<Exports>(name: string): Exports {
    return this.#require(`./${name}.ts`) as Exports;
  }

  async join(options?: MeshPackage.ConnectOptions): Promise<MeshPackage.Mesh> {
    const { connect } = this.#require("@plexus/mesh") as typeof MeshPackage;
    const { broker, name } = this.place;
    const usual = {
      servers: broker.url,
      mesh: name,
      http: false,
      log: keptLogger("old mesh"),
    } as const;
    return this.#opened.use(await connect({ ...usual, ...options }));
  }

  /** Starts one of the programs. */
  start(program: string, ...args: string[]): NodeProcess {
    return this.startAt(this.place.broker.url, program, ...args);
  }

  /** Starts one of the programs with another address of the broker, such as a proxy's. */
  startAt(servers: string, program: string, ...args: string[]): NodeProcess {
    const env = { PLEXUS_SERVERS: servers, PLEXUS_MESH: this.place.name };
    const started = spawnNode(join(this.#programs, `${program}.ts`), { args, env, execArgv: [] });
    this.#processes.push(started);
    return started;
  }

  /** Starts one of the programs, and waits until it prints "ready". */
  async host(program: string, ...args: string[]): Promise<NodeProcess> {
    const host = this.start(program, ...args);
    await host.waitForLine("ready", 120_000);
    return host;
  }

  /** Kills the programs that still run. */
  async kill(): Promise<void> {
    await Promise.all(this.#processes.map((one) => one.kill("SIGKILL")));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
    await this.#opened.disposeAsync();
  }
}

/** Runs the command `plexus` of a release. */
export async function oldPlexus(release: Release, ...args: string[]): Promise<void> {
  const main = join(await buildRelease(release), "packages", "cli", "dist", "main.js");
  await promisify(execFile)(process.execPath, [main, ...args], {
    env: { ...process.env, ...neutral },
  });
}
