import type { StreamInfo } from "@nats-io/jetstream";

/** The stream metadata key for the subject of a JSON topic, which lies outside the mesh's own subjects. */
export const OUTSIDE_SUBJECT = "plexus-subject";

/**
 * The object store bucket for the large values of the shared streams, or of an isolated agent. Every separator that a bucket name allows
 * may also occur in mesh and agent names, so the length of the mesh's name is appended to keep the result unambiguous.
 */
export function valueBucket(mesh: string, owner: string | undefined): string {
  return owner === undefined ? `${mesh}-values` : `${mesh}-values-${owner}-${mesh.length}`;
}

function holdsValues(mesh: string, stream: string): boolean {
  const shared = `OBJ_${valueBucket(mesh, undefined)}`;
  const owner = stream.slice(shared.length + 1, stream.lastIndexOf("-"));
  return stream === shared || stream === `OBJ_${valueBucket(mesh, owner)}`;
}

/**
 * True if this mesh created the stream, judged by its name and its subjects. Mesh `a` must not claim the streams of mesh `a-b`, nor streams
 * that others created on its subjects. Bucket names are ambiguous, so a bucket is recognized by its republish subject. The registry, the
 * only bucket without one, is recognized by its full name.
 */
export function belongsTo(mesh: string, { config }: Pick<StreamInfo, "config">): boolean {
  const { name, republish } = config;
  const subjects = (config.subjects as string[] | undefined) ?? []; // a mirror has none
  if (holdsValues(mesh, name)) return true;
  const bucket = `$KV.${mesh}-`;
  if (name.startsWith(`KV_${mesh}-`) && subjects.some((subject) => subject.startsWith(bucket))) {
    return republish?.dest.startsWith(`${mesh}.`) ?? name === `KV_${mesh}-registry`;
  }
  if (!name.startsWith(`${mesh}-`) || subjects.length === 0) return false;
  if (config.metadata?.[OUTSIDE_SUBJECT])
    return subjects.some((one) => one.startsWith(`${mesh}.skip.`));
  return subjects.every((subject) => subject.startsWith(`${mesh}.`));
}
