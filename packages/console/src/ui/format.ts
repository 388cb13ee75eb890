type Figure = number | null | undefined;

// toLocaleString() would make a formatter for each cell of a table.
const significant = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const tenths = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });
const short = (value: number) => significant.format(value);
const or = (write: (value: number) => string) => (value: Figure) =>
  typeof value === "number" ? write(value) : "–";

/** Writes a figure in the largest of these units that it reaches. */
function inUnits(units: Record<string, number>) {
  const all = Object.entries(units);
  return or((value) => {
    const [name, size] = all.findLast(([, one]) => Math.abs(value) >= one) ?? all[0]!;
    return `${short(value / size)} ${name}`;
  });
}

export const count = or((value) => tenths.format(value));
/** Formats a duration that is given in milliseconds. */
export const duration = inUnits({ ms: 1, s: 1e3, min: 6e4, h: 36e5, d: 864e5 });
export const bytes = inUnits({ B: 1, kB: 1e3, MB: 1e6, GB: 1e9 });
const dollars = or((value) => `$${value > 0 && value < 0.1 ? short(value) : value.toFixed(2)}`);

/** Formats a cost in US dollars. `unpriced` means that the figure leaves out models whose price is unknown. */
export function usd(value: Figure, unpriced?: boolean): string {
  if (!unpriced) return dollars(value);
  return value ? `${dollars(value)} + unpriced` : "unpriced";
}

/** Quotes a user's text as one argument of a command that is copied into a shell. */
export function shellWord(text: string): string {
  return /^[\w.:/@=+-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}
