import type { Restore } from "@plexus/core";
import type { JetStream } from "../jetstream/jetstream.ts";
import { restoresIn } from "../jetstream/restore-mark.ts";

interface Services {
  readonly runtime: { whenConnected(resume: () => void): unknown };
  readonly js: JetStream;
}

const known = new WeakMap<JetStream, Map<string, readonly Restore[]>>();

/** The restores of a stream, oldest first. The answer is cached until the next reconnection, as a restore refuses connected processes. */
export async function restoresOf(
  { runtime, js }: Services,
  stream: string,
): Promise<readonly Restore[]> {
  if (!known.has(js)) {
    known.set(js, new Map());
    runtime.whenConnected(() => known.delete(js));
  }
  const streams = known.get(js)!;
  if (!streams.has(stream)) {
    const { config } = await js.info(stream);
    // Readers compare the list by its identity, so a concurrent call must not replace it.
    if (!streams.has(stream)) streams.set(stream, restoresIn(config));
  }
  return streams.get(stream)!;
}
