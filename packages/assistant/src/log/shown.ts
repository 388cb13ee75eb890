import type { ConversationEntry } from "@plexus/core";

/** The parts of a conversation that its customers get only if the assistant shows them. Staff and your own code get all of them. */
export interface AssistantShow {
  /**
   * The results and the progress of the tools with these names, such as `["weather", "ask_billing"]`, or of all tools. Default: only of
   * those that have `show: true` or that the user answers.
   */
  readonly outputs?: boolean | readonly string[];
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

/**
 * The names of the {@link AssistantShow} options that are true, and one item for `outputs`: `outputs=a,b`, or `outputs=*` for all. Entries
 * and the announcements of hosts hold this form. Those of releases before 0.11 lack that item, and leave the choice to the present setting.
 */
export type Shown = readonly string[];

const OUTPUTS = "outputs=";
const ALL = "*";

const DEFAULTS: Required<Omit<AssistantShow, "outputs">> = {
  exceptions: false,
  cost: false,
  model: false,
  staff: false,
  reasoning: false,
  sources: true,
  diagnostics: false,
  colleagues: false,
};

/** The options that are true or false. */
export const SHOW_OPTIONS = Object.keys(DEFAULTS) as (keyof typeof DEFAULTS)[];

/** Applies the defaults to an assistant's `show`. */
export function shownBy(show: AssistantShow = {}): Shown {
  const names = show.outputs === true ? [ALL] : show.outputs || [];
  return [...SHOW_OPTIONS.filter((name) => show[name] ?? DEFAULTS[name]), OUTPUTS + names.join()];
}

/** The setting assumed for an entry or a host that names none. */
export const DEFAULT_SHOWN = switchesIn(shownBy());

function switchesIn(shown: Shown): Shown {
  return shown.filter((one) => !one.startsWith(OUTPUTS));
}

function outputsIn(shown: Shown): string[] | undefined {
  const item = shown.find((one) => one.startsWith(OUTPUTS));
  return item?.slice(OUTPUTS.length).split(",");
}

/** Whether a setting shows the output of a tool. Without a name, whether it shows those of all tools. */
export function showsOutput(shown: Shown, tool = ALL): boolean {
  return outputsIn(shown)?.some((one) => one === ALL || (one !== "" && one === tool)) ?? false;
}

/** Intersects two `show` settings, keeping only the details that both reveal. An undefined `limit` hides nothing. */
export function narrowed(shown: Shown, limit: Shown | undefined): Shown {
  if (limit === undefined) return shown;
  const switches = switchesIn(shown).filter((name) => limit.includes(name));
  const lists = [outputsIn(shown), outputsIn(limit)].filter((one) => one !== undefined);
  if (lists.length === 0) return switches;
  const isInAll = (name: string) => lists.every((one) => one.includes(name) || one.includes(ALL));
  return [...switches, OUTPUTS + [...new Set(lists.flat())].filter(isInAll).join()];
}

/** The entry types that have a field which the assistant's `show` setting may hide from customers. */
const STAMPED = new Set(["reply", "tool-result", "answer", "report", "turn-end", "job"]);

/** Writes the default `show` setting into an entry that has none, so that {@link stamped} reveals nothing more in a copy of it. */
export function withOwnShow(entry: ConversationEntry): ConversationEntry {
  return STAMPED.has(entry.type) ? { show: DEFAULT_SHOWN, ...entry } : entry;
}

/**
 * Stores the setting in an entry, so that readers can apply it while no host runs. If another assistant has stamped the entry already,
 * the stricter choice wins. The default is not stored, except in an entry with a tool's output.
 */
export function stamped<E extends ConversationEntry>(entry: E, shown: Shown): E {
  if (!STAMPED.has(entry.type)) return entry;
  const { show: earlier, ...plain } = entry;
  const both = narrowed(shown, earlier);
  const show = hasOutput(entry) ? both : switchesIn(both);
  return (String(show) === String(DEFAULT_SHOWN) ? plain : { ...plain, show }) as E;
}

function hasOutput(entry: ConversationEntry): boolean {
  if (entry.type === "job") return entry.job.progress !== undefined;
  if (entry.type === "tool-result") return !entry.failed;
  if (entry.type !== "reply") return entry.type === "report";
  return entry.parts?.some(({ type }) => type === "provider-result") ?? false;
}
