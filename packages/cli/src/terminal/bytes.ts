/** A number of bytes for people, rounded down. */
export function formatBytes(bytes: number): string {
  if (bytes === Infinity) return "any number of bytes";
  const kibibytes = Math.max(0, Math.floor(bytes / 1_024));
  return kibibytes < 1_024 ? `${kibibytes} KiB` : `${Math.floor(kibibytes / 1_024)} MiB`;
}
