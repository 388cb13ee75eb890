/** Where the warnings about a handler go. */
export interface WarningLog {
  /** The agent, graph or subscription. Each gets a warning once. */
  readonly owner: object;
  warn(text: string): void;
}

const warned = new WeakMap<object, Set<string>>();
/** Names may contain data, such as a customer's id. */
const MAX_WARNINGS = 100;

/** @param topic the same text for all warnings that have one cure */
export function warnOnce(log: WarningLog, text: string, topic = text): void {
  const topics = warned.getOrInsertComputed(log.owner, () => new Set<string>());
  if (topics.has(topic) || topics.size >= MAX_WARNINGS) return;
  topics.add(topic);
  log.warn(text);
}
