import { constants, existsSync, realpathSync } from "node:fs";
import { cp, mkdir, rename, rm, stat, utimes } from "node:fs/promises";
import { homedir } from "node:os";
import { delimiter, dirname, isAbsolute, join, relative, resolve } from "node:path";
import { MeshError, oneAtATime } from "@plexus/core";
import { runCommand, type Ending } from "@plexus/local";
import { dependenciesIn, type Repository } from "../repository/repository.ts";
import { bubblewrap, isWithin, overlay, readOnly, refusalOf } from "./bubblewrap.ts";
import { copierOf, type Changes, type Copier } from "./copy.ts";
import { relocate, relocated } from "./relocate.ts";

export interface SandboxOptions {
  /** How commands are isolated. Default: bubblewrap. `copy` isolates nothing. */
  readonly sandbox?: "bubblewrap" | "copy";
  /** True if no model writes the code, so that a copy serves where bubblewrap does not work. */
  readonly scripted?: boolean;
  readonly network?: boolean;
  /** The names of additional environment variables to pass to commands. */
  readonly env?: readonly string[];
  /** Additional files and folders that commands need besides the commit and its dependencies, relative to the crew's folder. */
  readonly with?: readonly string[];
  readonly testTimeoutMs: number;
}

export interface CommandResult extends Ending {
  readonly command: string;
}

/** Hooks that run before and after the commands. Each receives the root of the copy. */
export interface Visit {
  before(copy: string): Promise<void>;
  after(copy: string): Promise<void>;
}

const PASSED_ON = [
  "LANG",
  "LC_ALL",
  "TZ",
  "USER",
  "JAVA_HOME",
  "GOROOT",
  "RUSTUP_HOME",
  "CARGO_HOME",
];

/** Runs a project's commands, each time in a new copy of it, one copy at a time. */
export class Sandbox implements AsyncDisposable {
  readonly #repository: Repository;
  readonly #scratch: string;
  readonly #options: SandboxOptions;
  /** The reason why bubblewrap is not used, or undefined if it is. */
  #refusal: string | undefined;
  #jail: string[] = [];
  #lent: string[] = [];
  /** The dependency folders that cannot be mounted. Each is copied once, and then moved from each project copy to the next. */
  readonly #copied: string[] = [];
  #copier: Copier | undefined;
  readonly #inTurn = oneAtATime();

  private constructor(repository: Repository, scratch: string, options: SandboxOptions) {
    this.#repository = repository;
    this.#scratch = scratch;
    this.#options = options;
  }

  /** Opens a sandbox. Rejects with `INVALID_INPUT` if a requested path is missing, or bubblewrap is required and does not work. */
  static async open(
    repository: Repository,
    scratch: string,
    options: SandboxOptions,
  ): Promise<Sandbox> {
    const sandbox = new Sandbox(repository, scratch, options);
    await remove(scratch);
    await sandbox.#prepare();
    return sandbox;
  }

  get isolated(): boolean {
    return this.#refusal === undefined;
  }

  /** Describes what is and is not isolated, for the user who approves the run. */
  get description(): string {
    const more = this.#lent.length > 3 ? ` and ${this.#lent.length - 3} more` : "";
    const copy = `a copy of the commit${this.#lent.length > 0 ? ` and of ${this.#lent.slice(0, 3).join(", ")}${more}` : ""}`;
    return this.isolated
      ? `bubblewrap: ${copy}; system and tools read-only; without your home and environment; ${this.#options.network ? "WITH" : "no"} network`
      : `only ${copy}, without your environment (${this.#refusal}). Code that a model writes CAN reach your files and the network.`;
  }

  run(
    commands: readonly string[],
    changes: Changes,
    signal: AbortSignal,
    visit?: Visit,
  ): Promise<CommandResult[]> {
    return this.#inTurn(() => this.#run(commands, changes, signal, visit));
  }

  /** Undoes what commands have written into the copies of dependencies. */
  reset(): Promise<void> {
    return this.#inTurn(() => remove(join(this.#scratch, "tree")));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#inTurn(() => remove(this.#scratch));
  }

  async #prepare(): Promise<void> {
    const { root, prefix } = this.#repository;
    const { sandbox, scripted, network = false, with: wanted = [] } = this.#options;
    const extras = wanted.map((path) => resolve(root, prefix, path));
    const wrong = extras.find((path) => !existsSync(path) || path === root);
    if (wrong)
      throw new MeshError(
        "INVALID_INPUT",
        `--with ${wrong}: name a file or folder that exists, and that git does not have.`,
      );
    const inside = extras.filter((path) => isWithin(root, path));
    const lent = [
      ...(await dependenciesIn(this.#repository)),
      ...inside.map((path) => relative(root, path)),
    ];
    this.#lent = [...new Set(lent)].filter(
      (path) => existsSync(join(root, path)) && !lent.some((other) => path.startsWith(`${other}/`)),
    );
    const jail = [
      ...bubblewrap(root, network),
      ...extras.filter((path) => !inside.includes(path)).flatMap(readOnly),
    ];
    this.#refusal = sandbox === "copy" ? "--sandbox copy" : await refusalOf(jail);
    const asked = sandbox ?? (scripted ? "copy" : "bubblewrap");
    if (asked === "bubblewrap" && !this.isolated) {
      const text = `The crew runs a model's code only in a sandbox, and has none: ${this.#refusal}. On Linux, install bubblewrap. With --sandbox copy, that code runs without a sandbox, and can reach your files and the network.`;
      throw new MeshError("INVALID_INPUT", text);
    }
    // Mount the copy at the original's path, so that absolute paths in dependencies point into the copy.
    if (this.isolated)
      this.#jail = [
        ...jail,
        "--bind",
        join(this.#scratch, "tree"),
        root,
        "--chdir",
        join(root, prefix),
      ];
    for (const path of this.#lent) {
      const mount = overlay(realpathSync(join(root, path)), join(root, path));
      if (this.isolated && (await refusalOf([...jail, ...mount])) === undefined)
        this.#jail.push(...mount);
      else this.#copied.push(path);
    }
  }

  async #run(
    commands: readonly string[],
    changes: Changes,
    signal: AbortSignal,
    visit?: Visit,
  ): Promise<CommandResult[]> {
    signal.throwIfAborted();
    if (commands.length === 0) return [];
    const { root, prefix, base } = this.#repository;
    const [tree, old] = [join(this.#scratch, "tree"), join(this.#scratch, "old")];
    const cwd = join(tree, prefix);
    this.#copier ??= await copierOf(root, base, join(this.#scratch, "git"));
    await remove(old);
    if (existsSync(tree)) await rename(tree, old);
    await this.#copier(tree, new Map([...changes].map(([path, bytes]) => [prefix + path, bytes])));
    await mkdir(cwd, { recursive: true }); // the changes may have deleted all files of the folder
    for (const path of this.#copied) await this.#lend(path, old, tree, signal);
    // Build tools compare modification times, so changed files must be newer than all build output.
    const now = new Date(Date.now() + 1);
    for (const [path, bytes] of changes) if (bytes) await utimes(join(cwd, path), now, now);
    const options = {
      cwd,
      env: await this.#environment(tree),
      timeoutMs: this.#options.testTimeoutMs,
      signal,
    };
    await visit?.before(tree);
    const results: CommandResult[] = [];
    for (const command of commands) {
      results.push({
        command,
        ...(await runCommand([...this.#jail, "/bin/sh", "-c", command], options)),
      });
    }
    await visit?.after(tree);
    return results;
  }

  async #lend(path: string, old: string, tree: string, signal: AbortSignal): Promise<void> {
    const [used, target] = [join(old, path), join(tree, path)];
    await mkdir(dirname(target), { recursive: true });
    // A test may have replaced the folder with a symbolic link.
    const isIntact = existsSync(used) && realpathSync(used) === join(realpathSync(old), path);
    if (isIntact && !existsSync(target)) return rename(used, target);
    await cp(realpathSync(join(this.#repository.root, path)), target, {
      recursive: true,
      force: false,
      verbatimSymlinks: true,
      preserveTimestamps: true,
      mode: constants.COPYFILE_FICLONE,
      filter: () => !signal.aborted,
    });
    if (signal.aborted) await remove(target);
    else if (!this.isolated && (await stat(target)).isDirectory())
      await relocate(target, this.#repository.root, tree);
  }

  async #environment(tree: string): Promise<NodeJS.ProcessEnv> {
    const { root, prefix } = this.#repository;
    const home = join(this.#scratch, "home");
    await mkdir(home, { recursive: true });
    const top = this.isolated ? root : tree;
    const own = [join(top, prefix), top].flatMap((folder) =>
      ["node_modules/.bin", ".venv/bin", "venv/bin"].map((bin) => join(folder, bin)),
    );
    const passed = [...PASSED_ON, ...(this.#options.env ?? [])].filter(
      (name) => name in process.env,
    );
    // Rewrites paths inside the user's project so that they point into the sandbox's copy, if they exist there.
    const inCopy = (value: string): string =>
      value
        .split(delimiter)
        .map((one) =>
          isAbsolute(one) && existsSync(relocated(one, root, tree))
            ? relocated(one, root, top)
            : one,
        )
        .join(delimiter);
    const path = [...new Set(own), inCopy(process.env["PATH"] ?? ""), dirname(process.execPath)];
    return {
      CI: "true",
      NO_COLOR: "1",
      HOME: this.isolated ? homedir() : home,
      GIT_CEILING_DIRECTORIES: this.#scratch,
      PATH: path.filter(Boolean).join(delimiter),
      ...Object.fromEntries(passed.map((name) => [name, inCopy(process.env[name]!)])),
    };
  }
}

/** Removes a folder, including files that a test has made read-only. */
async function remove(path: string): Promise<void> {
  const options = { recursive: true, force: true, maxRetries: 3 };
  await rm(path, options).catch(async () => {
    await runCommand(["chmod", "-R", "u+rwX", path], {
      cwd: "/",
      env: process.env,
      timeoutMs: 60_000,
    });
    await rm(path, options);
  });
}
