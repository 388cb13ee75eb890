/** The rights that this process's tools need, so that a host misses one at its start. */
export const declaredTools = {
  /** The names of the tools with `approve`. Assistants and graphs remove theirs, since they ask without the right to questions. */
  approvals: new Set<string>(),
  /** For each mesh, the capabilities that its tools call, as `agent.capability`. */
  calls: new WeakMap<object, Set<string>>(),
};
