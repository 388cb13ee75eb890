const warned = new Set<string>();

/** Warns once in a process of an option that a release has accepted, and that has no effect. Definitions have no logger to use. */
export function warnOfIgnoredOption(text: string): void {
  if (warned.has(text)) return;
  warned.add(text);
  process.emitWarning(`${text} The option is ignored.`, "PlexusWarning");
}
