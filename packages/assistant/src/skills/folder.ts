import { channel } from "node:diagnostics_channel";
import { readFile, readdir, realpath, stat } from "node:fs/promises";
import { join, sep } from "node:path";
import { decodeText, plainLines } from "@plexus/core";
import { parseSkill, type SkillFile } from "./skill-file.ts";

/** A file of a skill: its text, or the reason why a model cannot read it. */
export type BundledFile = { readonly text: string } | { readonly unreadable: string };

/** A skill with all its files, as they were when the host started. */
export interface Skill extends SkillFile {
  /** The path of its SKILL.md, for the messages to developers. */
  readonly source: string;
  /** The skill's files by their paths inside its folder, with "/" as the separator. */
  readonly files: ReadonlyMap<string, BundledFile>;
}

/** The receiver of the problems in a folder. Each problem is a sentence that begins with a path. */
export interface Problems {
  refuse(this: void, problem: string): never;
  warn(this: void, problem: string): void;
}

interface Entry {
  readonly name: string;
  readonly path: string;
  /** The real path of the file or folder, with symbolic links resolved. */
  readonly real: string;
  readonly kind: "file" | "folder" | "outside" | "other";
  readonly size: number;
}

/** Maximum size of one file of a skill: about 64,000 tokens. */
const MAX_FILE_BYTES = 256 * 1024;
/** These two limits bound the memory and the start of a host whose `skills` name a wrong folder. */
const MAX_TEXT_BYTES = 64 * 1024 * 1024;
const MAX_ENTRIES = 20_000;
/** Names that are never read. Hidden files include `.env` and `.git`. */
const SKIPPED = /^(?:\.|node_modules$|__pycache__$|__MACOSX$)/;
const SKILL_FILE = /^skill\.md$/i;
const ABOUT_THE_FOLDER = /^(?:readme|licen[cs]e|notice|changelog)\b/i;

/** `plexus dev` subscribes to this channel, and restarts the process when a published path changes. */
const sources = channel("plexus:source-file");

/** Reads the skills below one folder into memory. No path that a model names ever reaches the file system. */
export class SkillFolder {
  readonly #root: string;
  readonly #problems: Problems;
  #entries = 0;
  #bytes = 0;

  /** @param root a real path. Symbolic links are followed only to places inside it. */
  constructor(root: string, problems: Problems) {
    this.#root = root;
    this.#problems = problems;
  }

  /** The folder itself if it has a SKILL.md, and otherwise the skills at any depth below it. */
  async skills(): Promise<Skill[]> {
    const [root, { refuse }] = [this.#root, this.#problems];
    if (!(await stat(root)).isDirectory()) refuse(`${root} is a file. Name its folder.`);
    const skills = await this.#search(root, [root]);
    if (skills.length === 0) refuse(`${root} has no skill. A skill is a folder with a SKILL.md.`);
    return skills;
  }

  /** @param above the real paths of this folder and its parents, which a link must not lead back to */
  async #search(folder: string, above: readonly string[]): Promise<Skill[]> {
    const entries = await this.#list(folder, above);
    const [main, second] = entries.filter(({ name }) => SKILL_FILE.test(name));
    if (second) this.#problems.refuse(`${second.path} lies beside ${main!.name}. Keep one.`);
    if (main) return [await this.#skill(main, entries, above)];
    const skills: Skill[] = [];
    const strays: string[] = [];
    for (const { name, path, real, kind } of entries) {
      if (kind === "outside") {
        this.#problems.refuse(
          `${path} is a link that leaves ${this.#root}. To use the skills there, add ${real} to the list in skills.`,
        );
      }
      const found = kind === "folder" ? await this.#search(path, [...above, real]) : [];
      if (found.length === 0 && !ABOUT_THE_FOLDER.test(name)) strays.push(path);
      skills.push(...found);
    }
    for (const path of skills.length > 0 ? strays : []) {
      this.#problems.warn(`${path} is not used, because a skill is a folder with a SKILL.md.`);
    }
    return skills;
  }

  async #skill(main: Entry, entries: readonly Entry[], above: readonly string[]): Promise<Skill> {
    const refuse = (problem: string) => this.#problems.refuse(`${main.path} ${problem}`);
    const content = await this.#read(main);
    if ("unreadable" in content) return refuse(`cannot be read: ${content.unreadable}.`);
    const parsed = await parseSkill(content.text, refuse);
    const files = new Map<string, BundledFile>();
    const others = entries.filter((entry) => entry !== main);
    await this.#collect(others, "", above, files);
    return { ...parsed, source: main.path, files };
  }

  async #collect(
    entries: readonly Entry[],
    prefix: string,
    above: readonly string[],
    files: Map<string, BundledFile>,
  ): Promise<void> {
    for (const entry of entries) {
      const { path, real, kind } = entry;
      // macOS can store an accented name in its decomposed form.
      const key = prefix + entry.name.normalize();
      if (kind === "outside") {
        this.#problems.warn(`${path} is not used, because it is a link that leaves ${this.#root}.`);
      }
      if (kind !== "folder") {
        files.set(key, await this.#read(entry));
        continue;
      }
      const inside = [...above, real];
      await this.#collect(await this.#list(path, inside), `${key}/`, inside, files);
    }
  }

  async #read({ real, kind, size }: Entry): Promise<BundledFile> {
    if (kind === "outside") return { unreadable: "it is a link that leaves the folder of skills" };
    if (kind !== "file") return { unreadable: "it is a broken link, or no ordinary file" };
    if (size > MAX_FILE_BYTES) {
      return { unreadable: `it has ${size} bytes, and the limit is ${MAX_FILE_BYTES}` };
    }
    const bytes = await readFile(real);
    let text: string;
    try {
      text = plainLines(decodeText(bytes, "it"));
    } catch (error) {
      return { unreadable: (error as Error).message.replace(/\.$/, "") };
    }
    this.#bytes += size;
    if (this.#bytes > MAX_TEXT_BYTES) {
      this.#problems.refuse(`${this.#root} has more than ${MAX_TEXT_BYTES} bytes of text.`);
    }
    return { text };
  }

  /** Lists a folder's entries, sorted by code unit so that every host composes the same prompt. */
  async #list(folder: string, above: readonly string[]): Promise<Entry[]> {
    sources.publish(folder);
    const names = (await readdir(folder)).filter((name) => !SKIPPED.test(name)).toSorted();
    this.#entries += names.length;
    if (this.#entries > MAX_ENTRIES) {
      this.#problems.refuse(`${this.#root} has more than ${MAX_ENTRIES} files and folders.`);
    }
    return Promise.all(names.map((name) => this.#entry(folder, name, above)));
  }

  async #entry(folder: string, name: string, above: readonly string[]): Promise<Entry> {
    const path = join(folder, name);
    sources.publish(path);
    const real = await realpath(path).catch((error: NodeJS.ErrnoException) => {
      if (error.code === "ENOENT" || error.code === "ELOOP") return undefined;
      throw error;
    });
    const entry = { name, path, real: real ?? path, size: 0 };
    if (real === undefined || above.includes(real)) return { ...entry, kind: "other" };
    if (!real.startsWith(join(this.#root, sep))) return { ...entry, kind: "outside" };
    const found = await stat(real);
    const kind = found.isFile() ? "file" : found.isDirectory() ? "folder" : "other";
    return { ...entry, kind, size: found.size };
  }
}
