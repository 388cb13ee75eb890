import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { extname, join } from "node:path";
import { stampOf } from "./file-stamp.ts";

const LOOK_MS = 100;
/** Debounce time in ms. An editor may write a file in several steps, and several files at once. */
const QUIET_MS = 30;

/** The changed files, by the name of the process that had loaded them. */
export type Changes = ReadonlyMap<string, ReadonlySet<string>>;

/**
 * Reports changes to the files that processes have loaded. It polls these few files instead of watching their folders, so it works however
 * they are saved, wherever they are, and on the mounts of containers.
 */
export class ImportWatch implements Disposable {
  readonly #records = mkdtempSync(join(tmpdir(), "plexus-dev-"));
  /** For each process name, the files that the process has loaded, each with a fingerprint of its metadata for detecting changes. */
  readonly #loaded = new Map<string, Map<string, string>>();
  readonly #onChanges: (changes: Changes) => void;
  #changes = new Map<string, Set<string>>();
  #timer = setTimeout(() => this.#look(), LOOK_MS);

  constructor(tell: (changes: Changes) => void) {
    this.#onChanges = tell;
  }

  /** Returns the Node `--import` option that makes the named process record the files that it loads. */
  optionFor(name: string): string {
    const hook = new URL(`./record-imports${extname(import.meta.url)}`, import.meta.url);
    hook.searchParams.set("to", join(this.#records, name));
    return `--import=${hook.href}`;
  }

  /** Starts watching a process with its entry files, and forgets the files of its previous run. */
  begin(name: string, ...files: string[]): void {
    this.#loaded.set(name, new Map(files.map((file) => [file, stampOf(file)])));
  }

  /** Watches files that `plexus dev` itself has loaded, starting from the metadata fingerprints that they had when they were loaded. */
  add(name: string, stamps: ReadonlyMap<string, string>): void {
    for (const [file, stamp] of stamps) this.#loaded.get(name)?.set(file, stamp);
  }

  /** Stops watching a process that is about to restart, or is no longer needed. */
  forget(name: string): void {
    rmSync(join(this.#records, name), { force: true });
    this.#loaded.delete(name);
    this.#changes.delete(name);
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#timer);
    rmSync(this.#records, { recursive: true, force: true, maxRetries: 3 });
  }

  #look(): void {
    const now = new Map<string, string>();
    let isQuiet = true;
    for (const [name, files] of this.#loaded) {
      for (const [file, stamp] of this.#recordOf(name))
        if (!files.has(file)) files.set(file, stamp);
      for (const [file, before] of files) {
        const stamp = now.getOrInsertComputed(file, () => stampOf(file));
        if (stamp === before) continue;
        files.set(file, stamp);
        this.#changes.set(name, (this.#changes.get(name) ?? new Set<string>()).add(file));
        isQuiet = false;
      }
    }
    this.#timer = setTimeout(() => this.#look(), isQuiet ? LOOK_MS : QUIET_MS);
    if (!isQuiet || this.#changes.size === 0) return;
    const changes = this.#changes;
    this.#changes = new Map();
    this.#onChanges(changes);
  }

  #recordOf(name: string): [file: string, stamp: string][] {
    try {
      const whole = readFileSync(join(this.#records, name), "utf8").split("\n").slice(0, -1);
      return whole.map((line) => JSON.parse(line) as [string, string]);
    } catch {
      return []; // the process has loaded nothing yet
    }
  }
}
