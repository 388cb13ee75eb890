// Agent A has given work to B, and B has passed some of it on to C. If B has no host, A has to end that work itself, but its role has no
// right on C. So A sends a signed request to the hosts of C, which end the work only if B has marked it as done on behalf of A.
import {
  KINDS,
  MeshError,
  Verifier,
  allowedUntil,
  type AuditEvent,
  type Envelope,
} from "@plexus/core";
import { subscribeWithRetry } from "../../transport/connection/retrying-subscription.ts";
import { askAt } from "../control/control-request.ts";
import { sendAnswer } from "../reply.ts";
import type { Runtime } from "../runtime.ts";
import { visitFrame } from "../visit-frame.ts";

const ANSWER_MS = 5_000;
/** Replaces the agent's name in a request to all hosts of tasks. */
export const ALL_TASKS = "~tasks";

/**
 * Ends the work that a request names, or rejects to leave the request to another host.
 * @param senderHosts tells whether the sender's role hosts an agent or an entity
 * @param audit records an action in the name of the sender
 * @param role the sender's role
 */
export type CancelHandler = (
  work: unknown,
  senderHosts: (agent: string) => boolean,
  audit: (event: Omit<AuditEvent, "target">) => void,
  role: string,
) => Promise<void>;

/** Every role may publish on a control subject of one token, and every host may subscribe to it. */
const subjectOf = ({ subjects }: Runtime, agent: string) => subjects.control(`cancel~${agent}`);

/** Whether a role hosts an agent or an entity. */
export function roleHosts({ trust }: Runtime, role: string, agent: string): boolean {
  return allowedUntil(trust!.directory, role, `agent:${agent}`, "serve") === Infinity;
}

/** Asks the hosts of an agent to end work. The answer does not reveal whether it exists. Rejects with `NO_AGENT` or `TIMEOUT`. */
export async function requestCancel(runtime: Runtime, agent: string, work: unknown): Promise<void> {
  if (runtime.trust === undefined)
    throw new MeshError("UNAUTHORIZED", `This process needs an identity to end work of ${agent}.`);
  const [subject, text] = [subjectOf(runtime, agent), JSON.stringify(work)];
  const proof = runtime.trust.sign(subject, Buffer.from(text));
  await askAt(runtime, { subject }, "cancel", ANSWER_MS, { text, proof });
}

/** Takes the requests of {@link requestCancel}, if this process has an identity with which to verify them. */
export function onCancelRequest(
  runtime: Runtime,
  agent: string,
  handler: CancelHandler,
): Disposable | undefined {
  const { trust, link, log, client } = runtime;
  if (trust === undefined) return undefined;
  const subject = subjectOf(runtime, agent);
  const take = async (request: Envelope, reply: string | undefined): Promise<void> => {
    const [{ id, name }, { directory }, now] = [request, trust, Date.now()];
    const { text, proof } = request.value as { text: string; proof: Uint8Array };
    const sender = new Verifier(directory).verify(subject, Buffer.from(text), proof, now);
    if (Math.abs(now - sender.signedAt) > directory.skewMs)
      throw new MeshError("UNTRUSTED", "The request is too old.");
    await handler(
      JSON.parse(text),
      (one) => roleHosts(runtime, sender.role, one),
      (event) =>
        runtime.audit?.record({
          ...event,
          target: agent,
          actor: sender.name,
          from: request.sender,
        }),
      sender.role,
    );
    log.debug({ agent, principal: sender.name }, "an indirect caller has asked to end its work");
    sendAnswer(runtime, client, 0, { id, name, reply, kind: KINDS.response, value: null });
  };
  const skip = (err: unknown) => log.debug({ err, agent }, "a request to end work is not taken");
  const subscription = subscribeWithRetry(link, subject, (data, _subject, reply) =>
    visitFrame(runtime, data, (request) => void take(request, reply).catch(skip)),
  );
  return { [Symbol.dispose]: () => subscription.unsubscribe() };
}
