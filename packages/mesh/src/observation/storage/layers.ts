import type { Layer } from "./suggested-prune.ts";

/** One message of a stream. */
export interface Sample {
  readonly sequence: number;
  readonly ageMs: number;
  readonly bytes: number;
}

const SAMPLES = 40;

/**
 * Estimates how a stream's bytes are spread over its ages. A burst, or a few large messages, would
 * escape samples at even distances, so each read splits the range that may hold the most bytes.
 * @param sequences the first and the last, and any other that must end a layer, in rising order
 * @param read returns the first message from a sequence on
 */
export async function sampleLayers(
  sequences: readonly number[],
  total: number,
  read: (sequence: number) => Promise<Sample | undefined>,
): Promise<(Layer & Pick<Sample, "sequence">)[]> {
  const samples: Sample[] = [];
  const take = async (sequence: number, at: number): Promise<void> => {
    const found = await read(sequence);
    // A sequence whose message is deleted begins a range without bytes.
    const bytes = found?.sequence === sequence ? found.bytes : 0;
    samples.splice(at, 0, { sequence, ageMs: found?.ageMs ?? 0, bytes });
  };
  for (const sequence of new Set(sequences)) await take(sequence, samples.length);
  const between = (at: number) => samples[at]!.sequence - (samples[at - 1]?.sequence ?? NaN) - 1;
  const ends = (at: number) => samples[at]!.bytes + (samples[at - 1]?.bytes ?? 0);
  while (samples.length < SAMPLES) {
    const sizes = samples.map((_, at) => between(at) * (ends(at) + 1) || 0);
    const at = sizes.indexOf(Math.max(...sizes));
    if (!sizes[at]) break;
    await take(samples[at]!.sequence - Math.ceil(between(at) / 2), at);
  }
  let sum = 0;
  const sums = samples.map(({ bytes }, at) => (sum += bytes + (between(at) * ends(at) || 0) / 2));
  return samples.map(({ sequence, ageMs }, at) => ({
    sequence,
    ageMs,
    bytes: (total * sums[at]!) / Math.max(1, sum),
  }));
}
