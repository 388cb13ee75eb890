import type { ConversationEntry } from "@plexus/core";

/** The parts of a conversation that its customers get only if the assistant shows them. Staff and your own code get all of them. */
export interface AssistantShow {
  /** The text of an exception that a tool or the `instructions` have thrown, without passwords and keys. Default false. */
  readonly exceptions?: boolean;
  /** The dollars and tokens of replies and turns. Default false. */
  readonly cost?: boolean;
  /** The name of the model that has written a reply. Default false. */
  readonly model?: boolean;
  /** The name of the person who has answered an approval, and their reason. Default false. */
  readonly staff?: boolean;
  /** The model's reasoning, as `parts` of replies. No reader gets these otherwise. Default false. */
  readonly reasoning?: boolean;
  /** The pages and documents that the model cites, as `parts` of replies. Default true. */
  readonly sources?: boolean;
  /** The messages of Plexus's own errors, which hold budgets, a provider's words and hints for operators. Default false. */
  readonly diagnostics?: boolean;
  /** The output and calls of the assistants that this one asks, as `progress` events. No reader gets these otherwise. Default false. */
  readonly colleagues?: boolean;
}

/** The names of the {@link AssistantShow} options that are true. Entries and the announcements of hosts hold this form. */
export type Shown = readonly string[];

const DEFAULTS: Required<AssistantShow> = {
  exceptions: false,
  cost: false,
  model: false,
  staff: false,
  reasoning: false,
  sources: true,
  diagnostics: false,
  colleagues: false,
};

export const SHOW_OPTIONS = Object.keys(DEFAULTS) as (keyof AssistantShow)[];

/** Applies the defaults to an assistant's `show`. */
export function shownBy(show: AssistantShow = {}): Shown {
  return SHOW_OPTIONS.filter((name) => show[name] ?? DEFAULTS[name]);
}

/** The setting assumed for an entry or a host that names none. */
export const DEFAULT_SHOWN = shownBy();

/** Intersects two `show` settings, keeping only the details that both reveal. An undefined `limit` hides nothing. */
export function narrowed(shown: Shown, limit: Shown | undefined): Shown {
  return limit === undefined ? shown : shown.filter((name) => limit.includes(name));
}

/** The entry types that have a field which the assistant's `show` setting may hide from customers. */
const STAMPED = new Set(["reply", "tool-result", "answer", "report", "turn-end", "job"]);

/** Writes the default `show` setting into an entry that has none, so that {@link stamped} reveals nothing more in a copy of it. */
export function withOwnShow(entry: ConversationEntry): ConversationEntry {
  return STAMPED.has(entry.type) ? { show: DEFAULT_SHOWN, ...entry } : entry;
}

/**
 * Stores the setting in an entry, so that readers can apply it while no host runs. If another assistant has stamped the entry already,
 * the stricter choice wins. The default is not stored.
 */
export function stamped<E extends ConversationEntry>(entry: E, shown: Shown): E {
  if (!STAMPED.has(entry.type)) return entry;
  const { show: earlier, ...plain } = entry;
  const show = narrowed(shown, earlier);
  return (String(show) === String(DEFAULT_SHOWN) ? plain : { ...plain, show }) as E;
}
