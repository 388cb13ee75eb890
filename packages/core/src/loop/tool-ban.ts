/**
 * Keeps a process from running tools. `plexus replay` sets `refuse`, and all code that would run a
 * tool, or ask a person to approve one, calls it instead. It ends the replay of the running event.
 * Its promise never settles, so neither a model nor a `catch` can go on.
 */
export const toolBan: {
  refuse?: (tool: string) => Promise<never>;
  /** `plexus replay --open` also sets this, which then takes the place of each call of a model. */
  refuseModel?: () => Promise<never>;
} = {};
