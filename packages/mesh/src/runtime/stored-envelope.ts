import { FrameWriter } from "@plexus/core";
import { MeshError } from "@plexus/core";
import { isToken } from "@plexus/core";
import { readFrame } from "@plexus/core";
import { type Envelope } from "@plexus/core";
import { type EnvelopeFields } from "@plexus/core";
import { dispatcherOf, isEventTask } from "../base/event-task-id.ts";

const writer = new FrameWriter();

/** One envelope as bytes. */
export function envelopeBytes(fields: EnvelopeFields): Uint8Array {
  writer.write(fields);
  return writer.take();
}

/** The one envelope of a stored message. Throws `BAD_MESSAGE` for anything else. */
export function readEnvelope(data: Uint8Array): Envelope {
  let found: Envelope | undefined;
  readFrame(data, (envelope) => {
    found ??= envelope;
  });
  if (found === undefined) throw new MeshError("BAD_MESSAGE", "There is no envelope.");
  return found;
}

/** The client id of a task's submitter. Undefined if the sender is not a valid token, since another program may have written it. */
export function submitterOf(task: Envelope): string | undefined {
  if (isEventTask(task.id)) return dispatcherOf(task.recipient ?? "", task.name);
  const { sender } = task;
  return isToken(sender) ? sender : undefined;
}
