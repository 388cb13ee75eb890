/** What the tools that this process has declared will need, so that a host finds a missing right when it starts. */
export const declaredTools = {
  /** The names of the tools with `approve`. Assistants and graphs remove theirs, since they ask without the right to questions. */
  approvals: new Set<string>(),
  /** For each mesh, the capabilities that its tools call, as `agent.capability`. */
  calls: new WeakMap<object, Set<string>>(),
};
