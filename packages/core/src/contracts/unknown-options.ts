import { warnOnce } from "../base/warn-once.ts";

/** Warns once in a process of an option that a release has accepted, and that has no effect. Definitions have no logger to use. */
export function warnOfIgnoredOption(text: string): void {
  warnOnce(`${text} The option is ignored.`);
}
