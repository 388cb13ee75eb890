/**
 * Reads a number of bytes as nats-server does: `G` is a power of 1000, and `GB`, `Gi` and `GiB` are
 * powers of 1024. Undefined for any other text.
 */
export function parseSize(text: string): number | undefined {
  const [, count, unit, binary] =
    /^([1-9]\d*)(?:([kmgtp])(b|ib?)?)?$/.exec(text.toLowerCase()) ?? [];
  if (count === undefined) return undefined;
  return Number(count) * (binary ? 1_024 : 1_000) ** (unit ? "kmgtp".indexOf(unit) + 1 : 0);
}
