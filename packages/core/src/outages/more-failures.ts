/** Code that reads an error has no mesh, so the policy `readsMoreFailures` is process-wide. */
let users = 0;

/** Applies the policy, if it is set, until the returned function is called. */
export function applyMoreFailures(policies: { readonly readsMoreFailures: boolean }): () => void {
  const count = Number(policies.readsMoreFailures);
  users += count;
  return () => void (users -= count);
}

export function readsMoreFailures(): boolean {
  return users > 0;
}
