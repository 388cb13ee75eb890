import { readFileSync } from "node:fs";
import { stat } from "node:fs/promises";
import { homedir } from "node:os";
import { join } from "node:path";
import { MeshError, decodeText } from "@plexus/core";
import type { FileOption } from "./options.ts";

const REASONS: Record<string, string> = {
  ENOENT: "there is no such file",
  ENOTDIR: "there is no such file",
  EACCES: "this process may not read it",
  EPERM: "this process may not read it",
  EISDIR: "it is a folder",
};

/** The text of an option that is a file's path or contents, and the name to use for it in error messages. */
export interface OptionText {
  readonly text: string;
  readonly from: string;
}

/**
 * Reads an option. Throws `INVALID_INPUT` with the option's name and the path, never the contents.
 * @param name from `OPTION_NAMES`
 * @param isContents tells contents from a path
 */
export function readOption(
  name: string,
  option: FileOption,
  isContents: (text: string) => boolean,
): OptionText {
  if (typeof option !== "string") return { text: decodeText(option, name), from: name };
  if (isContents(option)) return { text: option, from: name };
  const path = pathOf(option);
  const from = `${name} ${path}`;
  if (path === "" || path.includes("\0")) throw unusable(name, "it names no file");
  let bytes: Buffer;
  try {
    bytes = readFileSync(path);
  } catch (cause) {
    const { code = "", message } = cause as NodeJS.ErrnoException;
    throw unusable(from, REASONS[code] ?? message, cause);
  }
  const text = decodeText(bytes, from);
  if (text.trim() === "") throw unusable(from, "the file is empty");
  return { text, from };
}

/** A fingerprint of an option's file. It changes when the file is modified or replaced, or when a link gets a new target. */
export function stampOf(option: string): Promise<string> {
  return stat(pathOf(option)).then(
    ({ ctimeMs, size, ino }) => `${ctimeMs} ${size} ${ino}`,
    () => "",
  );
}

function pathOf(option: string): string {
  return option.startsWith("~/") ? join(homedir(), option.slice(2)) : option;
}

/** The error for an option that cannot be used. */
export function unusable(from: string, why: string, cause?: unknown): MeshError {
  return new MeshError("INVALID_INPUT", `${from}: ${why}.`, { cause });
}

/**
 * A value read from files that may be replaced while the process runs. A failure of the first read throws. A later failure, for example
 * while the file is being written, keeps the previous value.
 */
export class Renewable<T> {
  readonly #read: () => T;
  readonly #failed: (error: unknown) => void;
  #last: T;

  constructor(read: () => T, failed: (error: unknown) => void) {
    this.#read = read;
    this.#failed = failed;
    this.#last = read();
  }

  /** The value from the last successful read. */
  get last(): T {
    return this.#last;
  }

  /** Rereads the files, and returns the newest valid value. */
  renew(): T {
    try {
      this.#last = this.#read();
    } catch (error) {
      this.#failed(error);
    }
    return this.#last;
  }
}
