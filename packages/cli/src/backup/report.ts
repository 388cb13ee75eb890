import type { BackupProgress, BackupSummary } from "@plexus/mesh/backup";
import { formatBytes } from "../terminal/bytes.ts";
import { note, oneLine, plural } from "../terminal/output.ts";

const EVERY_MS = 1_000;

/** Returns a function that prints throttled progress to stderr, as a line of text or as JSON. */
export function progressNote(json: boolean | undefined): (progress: BackupProgress) => void {
  let toldMs = -Infinity;
  let told = "";
  return ({ phase, ...progress }) => {
    const now = performance.now();
    if (phase === told && now - toldMs < EVERY_MS) return;
    [told, toldMs] = [phase, now];
    const { stream, number, streams, bytes } = progress;
    note(
      json
        ? JSON.stringify({ [phase]: progress })
        : oneLine(
            `${phase}: stream ${number} of ${streams} (${stream}), ${formatBytes(bytes)} so far`,
          ),
    );
  };
}

export function sizeOf({ streams, bytes }: BackupSummary): string {
  return `${plural(streams.length, "stream")}, ${formatBytes(Math.max(bytes, 1_024))}`;
}

/** Warns of a backup that does not show one instant. */
export function noteMissed({ instant }: BackupSummary): void {
  if (!instant?.missedIn.length) return;
  const text = `The backup could not follow the writes to ${instant.missedIn.join(", ")}, so work that went on during it may be incomplete. A backup of a busy mesh needs a user that may update the mesh's streams and subscribe to its subjects.`;
  note(oneLine(text));
}

/** Whether a backup has a key-value bucket with this name prefix. */
export function hasBucket(
  { mesh, streams }: BackupSummary,
  prefix: "+trust" | "+tokens" | "keys~",
): boolean {
  return streams.some(({ stream }) => stream.startsWith(`KV_${mesh}-${prefix}`));
}
