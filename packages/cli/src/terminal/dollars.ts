/** Formats a cost in US dollars. `unpriced` means that the cost leaves out models whose price is unknown. */
export function dollars(usd: number | undefined, unpriced = false): string {
  if (usd === undefined || (unpriced && usd === 0)) return "unknown (unpriced)";
  return `${usd < 0 ? "-" : ""}$${Math.abs(usd).toFixed(6)}${unpriced ? " + unpriced" : ""}`;
}
