/** Time in ms before the blob URL is revoked. The browser needs the URL until the download has begun. */
const KEEP_MS = 60_000;

/** Has the browser save a file. */
export function download(name: string, content: BlobPart): void {
  // With a text type, a browser would add .txt to the name.
  const url = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  Object.assign(document.createElement("a"), { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), KEEP_MS);
}
