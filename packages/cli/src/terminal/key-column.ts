import { oneLine } from "./output.ts";

/** Adds the column KEY after CAPABILITY, if any of the rows is about a listener's event. */
export function withKeys(
  header: readonly string[],
  rows: readonly string[][],
  items: readonly { readonly handles?: { readonly key: string } | undefined }[],
): [header: readonly string[], rows: readonly string[][]] {
  const keys = items.map(({ handles }) => oneLine(handles?.key ?? ""));
  if (!keys.some(Boolean)) return [header, rows];
  const at = header.indexOf("CAPABILITY") + 1;
  return [
    header.toSpliced(at, 0, "KEY"),
    rows.map((row, n) => row.toSpliced(at, 0, keys[n] || "-")),
  ];
}
