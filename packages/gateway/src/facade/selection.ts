/** True if a list such as `["analyst", "desk.quote"]` covers a capability. */
export function covers(list: readonly string[], agent: string, capability: string): boolean {
  return list.some(
    (one) =>
      one === "*" || one === agent || one === `${agent}.${capability}` || one === `${agent}.*`,
  );
}

/** True if such a list has the agent's own name. */
export function names(list: readonly string[], agent: string): boolean {
  return list.some((one) => one === agent || one.startsWith(`${agent}.`));
}
