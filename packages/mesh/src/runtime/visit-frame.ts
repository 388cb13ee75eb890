import { readFrame, type Envelope } from "@plexus/core";
import { noteBadMessage, type Runtime } from "./runtime.ts";

/** Hands on each envelope of a frame. Whatever is thrown into the connection would end its reading, so it is counted instead. */
export function visitFrame(
  runtime: Runtime,
  data: Uint8Array,
  visit: (envelope: Envelope) => unknown,
  subject?: string,
): void {
  try {
    readFrame(data, visit);
  } catch (error) {
    noteBadMessage(runtime, error, subject);
  }
}
