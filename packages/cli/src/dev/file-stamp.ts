import { statSync } from "node:fs";

/** Changes whenever the file does: also when it is replaced, removed or made. */
export function stampOf(file: string): string {
  try {
    const { mtimeMs, size, ino } = statSync(file);
    return `${mtimeMs} ${size} ${ino}`;
  } catch {
    return "";
  }
}
