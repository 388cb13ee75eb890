import { Channels, isSealed, type KeyDirectory } from "@plexus/core";
import { getMessage } from "../jetstream/broker-api.ts";
import type { JetStream } from "../jetstream/jetstream.ts";
import { stored } from "../jetstream/stored-message.ts";
import { belongsTo } from "./mesh-streams.ts";
import type { Streams } from "./streams.ts";

const SAMPLE = 4; // how many of a stream's oldest messages are checked; some are unsigned barriers

/** The streams whose oldest messages lack the signature that a directory demands of them. */
export async function streamsWithUnsigned(
  js: JetStream,
  streams: Streams,
  directory: KeyDirectory,
): Promise<string[]> {
  const channels = new Channels(directory);
  const found: string[] = [];
  const all = await streams.list(">");
  for (const { config } of all.filter((one) => belongsTo(directory.mesh, one))) {
    if (await beginsUnsigned(js, channels, config.name)) found.push(config.name);
  }
  return found;
}

async function beginsUnsigned(js: JetStream, channels: Channels, stream: string): Promise<boolean> {
  for (let seq = 1, looks = 0; looks < SAMPLE; looks++) {
    const message = await getMessage(js, stream, { seq, next_by_subj: ">" });
    if (message === undefined) break;
    const { subject, data, sequence, storedAt } = stored(message);
    const rule = data.length === 0 || isSealed(data) ? undefined : channels.of(subject)?.rule;
    if (rule && rule.protection !== "none" && storedAt >= rule.since) return true;
    seq = sequence + 1;
  }

  return false;
}
