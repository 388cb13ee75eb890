/** Where the warnings about a handler go. */
export interface WarningLog {
  /** The agent, graph or subscription. Each gets a warning once. */
  readonly owner: object;
  warn(text: string): void;
}

const warned = new WeakMap<object, Set<string>>();
/** Names may contain data, such as a customer's id. */
const MAX_WARNINGS = 100;

export function warnOnce(log: WarningLog, text: string): void {
  const texts = warned.getOrInsertComputed(log.owner, () => new Set<string>());
  if (texts.has(text) || texts.size >= MAX_WARNINGS) return;
  texts.add(text);
  log.warn(text);
}
