/** Keeps the first `length` characters of a longer text, and appends `ending`. */
export function truncate(text: string, length: number, ending = "…"): string {
  return text.length <= length ? text : text.slice(0, length).toWellFormed() + ending;
}

/** Keeps `length` characters of a longer text, half from each end, with `gap` between them. */
export function truncateMiddle(text: string, length: number, gap = " […] "): string {
  if (text.length <= length) return text;
  return (text.slice(0, length / 2) + gap + text.slice(-length / 2)).toWellFormed();
}
