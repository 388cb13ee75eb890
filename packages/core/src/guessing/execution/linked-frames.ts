import { readFileSync } from "node:fs";
import { getOrInsert } from "../../base/objects.ts";

/** The statement with which p-map joins each worker's stack trace to its caller's, although nothing awaits the worker. */
const LINK = /\.then\(\s*\(\)\s*=>\s*new Promise\(\(\)\s*=>\s*\{\s*\}\)\s*\)\s*\.then\(/g;
/** The worker calls the mapper at most this many characters before the link. */
const WORKER_LENGTH = 2_000;

/** The positions of the links in each script that a stack trace has named. */
const links = new Map<string, readonly number[]>();

/** Whether a frame is a worker of p-map. In a bundle, only its source text tells it from a function that the handler awaits. */
export function isLinkedWorker(frame: NodeJS.CallSite): boolean {
  const script = frame.getFileName();
  if (!script || frame.getFunctionName()) return false;
  const at = frame.getPosition();
  return getOrInsert(links, script, () => linksIn(script)).some(
    (link) => link > at && link < at + WORKER_LENGTH,
  );
}

function linksIn(script: string): number[] {
  return Array.from(sourceOf(script).matchAll(LINK), ({ index }) => index);
}

/** Returns the text of a script that a stack trace has named, or "" if it has no file. */
export function sourceOf(script: string): string {
  try {
    return readFileSync(script.startsWith("file:") ? new URL(script) : script, "utf8");
  } catch {
    return "";
  }
}
