import { KINDS, MeshError, TAKES_PARTS, encodePayload, fromWireError, token } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { controlFields, type ControlVerb } from "./control-message.ts";
import type { Pending } from "../inbox.ts";
import { newId, type Runtime } from "../runtime.ts";

/**
 * Sends a control request to one instance and resolves with its answer. Rejects with `NO_AGENT` if the broker finds no subscriber for that
 * instance, and with `TIMEOUT` if the instance does not answer.
 * @param details the request's payload
 */
export function ask(
  runtime: Runtime,
  instance: string,
  verb: ControlVerb,
  timeoutMs: number,
  details?: unknown,
): Promise<unknown> {
  const subject = runtime.subjects.control(token("Instance", instance));
  return askAt(runtime, { subject, instance }, verb, timeoutMs, details);
}

/** Like {@link ask}, for any process that listens on a subject. */
export function askAt(
  runtime: Runtime,
  { subject, instance }: { readonly subject: string; readonly instance?: string },
  verb: ControlVerb | "tally",
  timeoutMs: number,
  details?: unknown,
): Promise<unknown> {
  const whom = instance === undefined ? "The process" : `Instance ${instance}`;
  return new Promise((resolve, reject) => {
    const fail = (error: unknown): void => {
      runtime.inbox.delete(pending.id);
      reject(error);
    };
    const gone = (): void => {
      const text = `No live instance ${instance ?? "listens there and"} is in the mesh.`;
      fail(new MeshError("NO_AGENT", text, instance ? { details: { instance } } : {}));
    };
    const pending: Pending = {
      id: newId(),
      frame: undefined,
      target: instance,
      subject,
      refused: fail,
      deadlineMs: nowMs() + timeoutMs,
      answer: (envelope) => {
        runtime.inbox.delete(pending.id);
        try {
          if (envelope.kind === KINDS.error) reject(fromWireError(envelope.value));
          else resolve(envelope.value);
        } catch (error) {
          reject(error);
        }
      },
      notDelivered: gone,
      lost: (why) => {
        if (why === "instance") return gone();
        fail(new MeshError("NOT_CONNECTED", `The connection broke before ${verb} was answered.`));
      },
      timeout: () => fail(new MeshError("TIMEOUT", `${whom} did not answer ${verb}.`)),
    };
    const fields = { ...controlFields(runtime, verb, pending.id), load: TAKES_PARTS };
    runtime.inbox.add(pending);
    pending.frame = runtime.outbox.add(
      subject,
      details === undefined ? fields : { ...fields, payload: encodePayload(details) },
      runtime.inbox.nextReply,
    );
  });
}
