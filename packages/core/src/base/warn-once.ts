const warned = new Set<string>();

/** Emits a warning of the process, unless it has emitted the same text before. */
export function warnOnce(text: string): void {
  if (warned.has(text)) return;
  warned.add(text);
  process.emitWarning(text, "PlexusWarning");
}
