import { MeshError, quote } from "../base/errors.ts";

/** The maximum lengths of a path and of one name in it, in UTF-8 bytes. These are the limits of common file systems. */
const MAX_PATH = 1_024;
const MAX_NAME = 255;
// oxlint-disable-next-line no-control-regex -- they are what must not be in a path
const FORBIDDEN = /[\u0000-\u001F\u007F\\]/;

/** The names that git itself refuses, because Windows treats `git~1`, `.git.` and `.git::$DATA` as `.git`. */
const GITS_OWN = /^(?:\.git|git~1)[ .]*(?::|$)/;

/** The folder in which a checkout records the files that it has written. No file of a workspace may be in it. */
export const CHECKOUT_FOLDER = ".plexus";

/**
 * The path of a file in a workspace, in Unicode's normal form C: names of 1 to 255 bytes, joined by `/`, 1,024 bytes in all.
 * Throws `INVALID_INPUT` for anything that a checkout could not write, or would write elsewhere: absolute paths, `.` and `..`,
 * `.git` in any case, {@link CHECKOUT_FOLDER}, control characters, backslashes.
 */
export function normalizePath(path: string): string {
  const refuse = (why: string): never => {
    throw new MeshError(
      "INVALID_INPUT",
      `${quote(path)} is not a valid path in a workspace: ${why}.`,
    );
  };
  if (typeof path !== "string" || path === "") return refuse("it is empty");
  if (!path.isWellFormed()) return refuse("it holds half of a surrogate pair");
  if (path.length > MAX_PATH) return refuse(`it is longer than ${MAX_PATH} bytes`);
  const normal = path.normalize("NFC");
  if (Buffer.byteLength(normal) > MAX_PATH) return refuse(`it is longer than ${MAX_PATH} bytes`);
  if (FORBIDDEN.test(normal)) return refuse("it holds a control character or a backslash");
  if (foldPath(normal.split("/", 1)[0]!) === CHECKOUT_FOLDER) {
    return refuse(`what is in ${CHECKOUT_FOLDER} is a checkout's own`);
  }
  for (const name of normal.split("/")) {
    if (name === "") return refuse("it is absolute, or a name in it is empty");
    if (name === "." || name === "..") return refuse(`"${name}" is no name`);
    if (GITS_OWN.test(foldPath(name))) return refuse("what is in .git is git's own");
    if (Buffer.byteLength(name) > MAX_NAME)
      return refuse(`a name is longer than ${MAX_NAME} bytes`);
  }
  return normal;
}

/** Case-folds a path. Paths that a case-insensitive file system treats as the same give the same result. */
export function foldPath(path: string): string {
  return path.toUpperCase().toLowerCase().normalize("NFC");
}

/** The directories that a path lies in, the outermost first. */
export function directoriesOf(path: string): string[] {
  const found: string[] = [];
  for (let at = path.indexOf("/"); at >= 0; at = path.indexOf("/", at + 1)) {
    found.push(path.slice(0, at));
  }
  return found;
}

/**
 * Whether a path matches a glob. `*` matches anything within one name, `**` any number of names, and `?` one character. A glob without `/`
 * is matched against the last name only.
 */
export function matchesGlob(path: string, glob: string): boolean {
  const subject = glob.includes("/") ? path.split("/") : [path.slice(path.lastIndexOf("/") + 1)];
  return matches(subject, glob.split("/"), "**", (name, part) =>
    matches(name, part, "*", matchesCharacter),
  );
}

/**
 * Matches names or characters against a pattern, in which `wildcard` stands for any number of items. Matches greedily with a single
 * backtracking point, so it is linear in practice and never exponential.
 */
function matches(
  items: ArrayLike<string>,
  pattern: ArrayLike<string>,
  wildcard: string,
  fits: (item: string, part: string) => boolean,
): boolean {
  let [item, part, star, resume] = [0, 0, -1, 0];
  while (item < items.length) {
    if (pattern[part] === wildcard) {
      star = part++;
      resume = item;
    } else if (part < pattern.length && fits(items[item]!, pattern[part]!)) {
      item++;
      part++;
    } else if (star >= 0) {
      item = ++resume;
      part = star + 1;
    } else {
      return false;
    }
  }
  while (pattern[part] === wildcard) part++;
  return part === pattern.length;
}

const matchesCharacter = (character: string, mark: string): boolean =>
  mark === "?" || mark === character;
