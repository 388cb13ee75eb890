import type { StreamConfig, StreamInfo } from "@nats-io/jetstream";
import { MeshError, topicPattern, type OutsideTopic, type Topic } from "@plexus/core";
import { streamProblems } from "../streams/existing-stream.ts";
import { OUTSIDE_SUBJECT } from "../streams/mesh-streams.ts";
import type { Streams } from "../streams/streams.ts";

const OUTSIDE_STREAM = "plexus-stream";

/** The metadata by which the mesh's stream of a topic tells processes without the contract where the events are. */
export function placeMetadata({ subject, stream }: OutsideTopic): Record<string, string> {
  return {
    ...(subject && { [OUTSIDE_SUBJECT]: subject }),
    ...(stream && { [OUTSIDE_STREAM]: stream }),
  };
}

/** The inverse of {@link placeMetadata}. */
export function placeOf({ metadata = {} }: Pick<StreamConfig, "metadata">): OutsideTopic {
  const { [OUTSIDE_SUBJECT]: subject, [OUTSIDE_STREAM]: stream } = metadata;
  return { ...(subject && { subject }), ...(stream && { stream }) };
}

/** Throws `INVALID_CONTRACT` if a topic's events are not where its contract expects them. */
export function assertPlace(topic: Topic, there: OutsideTopic): void {
  if (topic.subject === there.subject && topic.stream === there.stream) return;
  const text = `Topic ${topic.name} is stored ${inWords(there)}, not ${inWords(topic)}. Give the new topic another name.`;
  throw new MeshError("INVALID_CONTRACT", text);
}

function inWords({ subject, stream }: OutsideTopic): string {
  if (subject === undefined) return "on the mesh's own subjects";
  return `as JSON on ${subject}${stream === undefined ? "" : ` in stream ${stream}`}`;
}

/** The existing stream over which a topic lies. Throws `INVALID_CONTRACT` if the topic cannot be read from it without harm. */
export async function existingStream(streams: Streams, topic: Topic): Promise<StreamInfo> {
  const info = await streams.info(topic.stream!);
  const problem = info
    ? streamProblems("refusal", { config: info.config, pattern: topicPattern(topic) })[0]
    : "does not exist. Create it, or replace stream by durable: true";
  if (problem === undefined) return info!;
  throw new MeshError("INVALID_CONTRACT", aboutStream(topic, problem));
}

/** Completes a problem of a topic's existing stream to a sentence. */
export function aboutStream({ name, stream }: Topic, problem: string): string {
  return `Topic ${name}: stream ${stream} ${problem}.`;
}

/** The error for a topic whose stream cannot be created because another stream has its subjects. */
export async function overlapError(
  streams: Streams,
  topic: Topic,
  cause: unknown,
): Promise<MeshError> {
  let why = "its subjects overlap with those of another durable topic";
  if (topic.subject !== undefined) {
    const [other] = await streams.list(topicPattern(topic)).catch(() => []);
    why = `another stream stores ${topic.subject}. To read that one, replace durable by stream: "${other?.config.name ?? "<its name>"}"`;
  }
  return new MeshError("INVALID_CONTRACT", `Topic ${topic.name} cannot be durable: ${why}.`, {
    cause,
  });
}
