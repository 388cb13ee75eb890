import { randomUUID } from "node:crypto";
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { dirname, join, relative, resolve, sep } from "node:path";
import { MeshError, TrustAuthority, sleep } from "@plexus/core";
import { tryLock } from "@plexus/local";
import { invalid, type State } from "./state.ts";

export const FILES = {
  state: "authority.json",
  operator: "operator.nk",
  config: "broker.conf",
  credentials: "creds",
  lock: "lock",
  ignore: ".gitignore",
};

const LOCK_MS = 60_000;
const LOOK_MS = 20;

/** The files of an authority. */
export class Folder {
  readonly path: string;

  constructor(path: string) {
    this.path = resolve(path);
  }

  get hasAuthority(): boolean {
    return existsSync(this.pathOf(FILES.state));
  }

  pathOf(file: string): string {
    return resolve(this.path, file);
  }

  /** The name under which a file is stored in the state. It is relative for a file inside the folder, so that the folder can move. */
  nameOf(file: string): string {
    const path = resolve(file);
    return path.startsWith(this.path + sep) ? relative(this.path, path) : path;
  }

  /** Creates the folder, inaccessible to other users and ignored by git. */
  prepare(): void {
    mkdirSync(this.path, { recursive: true });
    const held = readdirSync(this.path).filter((name) => name !== "lost+found");
    if (held.length > 0 && !held.includes(FILES.lock)) {
      throw invalid(`${this.path} holds other files. An authority needs a folder of its own.`);
    }
    chmodSync(this.path, 0o700);
    if (!held.includes(FILES.lock)) writeFileSync(this.pathOf(FILES.lock), "", { mode: 0o600 });
    this.write(FILES.ignore, "*\n");
  }

  /** Locks the authority, waiting for other commands that are changing it. */
  async lock(): Promise<Disposable> {
    const deadline = performance.now() + LOCK_MS;
    while (performance.now() < deadline) {
      const lock = await tryLock(this.pathOf(FILES.lock));
      if (lock) return lock;
      await sleep(LOOK_MS);
    }
    throw new MeshError("TIMEOUT", `Another command is still changing ${this.path}.`);
  }

  load(): State {
    const file = this.pathOf(FILES.state);
    const text = readFileSync(file, "utf8");
    try {
      const state = JSON.parse(text) as State;
      if (state.format === 1) return { ...state, trust: TrustAuthority.from(state.trust) };
    } catch {
      // Discard the parser's error, whose message would quote the secret keys.
    }
    throw invalid(
      `${file} is damaged, or of a newer Plexus. Restore it from a backup, or upgrade.`,
    );
  }

  save(state: State): void {
    this.write(FILES.state, `${JSON.stringify(state)}\n`);
  }

  /**
   * Writes a file atomically: readers see the old or the new contents, even after a crash.
   * @param before runs once the contents are on disk, before a reader can see them
   */
  write(
    file: string,
    text: string,
    { mode = 0o600, before = (_draft: string): void => undefined } = {},
  ): void {
    const path = this.pathOf(file);
    const draft = join(dirname(path), `.${randomUUID()}.draft`);
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
    try {
      writeFileSync(draft, text, { mode, flag: "wx", flush: true });
      before(draft);
      renameSync(draft, path);
    } finally {
      rmSync(draft, { force: true });
    }
  }
}
