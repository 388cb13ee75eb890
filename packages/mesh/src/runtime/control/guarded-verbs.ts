// Every caller may publish to an instance's control subject, so privileged verbs have their own subjects.
import { KINDS, MeshError, isMeshError, isToken, type Envelope } from "@plexus/core";
import { subscribeWithRetry } from "../../transport/connection/retrying-subscription.ts";
import type { LinkSubscription, OnMessage } from "../../transport/connection/link.ts";
import { ask, askAt } from "./control-request.ts";
import type { InstanceInfo } from "../directory.ts";
import { sendAnswer } from "../reply.ts";
import { fromEnvironment } from "../../base/environment.ts";
import { noteBadMessage, type Runtime } from "../runtime.ts";
import { visitFrame } from "../visit-frame.ts";

type Verb = "drain" | "state";
type Obey = (envelope: Envelope, reply: string | undefined) => void;

function subjectOf({ subjects }: Runtime, verb: Verb, agent: string, instance: string): string {
  return verb === "drain" ? subjects.drain(agent, instance) : subjects.entityState(agent, instance);
}

/** One instance's subscriptions for the privileged control verbs. */
export class GuardedVerbs {
  readonly #runtime: Runtime;
  readonly #info: InstanceInfo;
  readonly #subscriptions: LinkSubscription[];

  /** Subscribes to the verbs' subjects. */
  constructor(runtime: Runtime, info: InstanceInfo, verbs: readonly Verb[], obey: Obey) {
    this.#runtime = runtime;
    this.#info = info;
    const own = verbs.filter((verb) => info.guarded || verb === "drain");
    this.#subscriptions = own.map((verb) => {
      const subject = subjectOf(runtime, verb, info.agent, info.instance);
      const receive: OnMessage = (data, _subject, reply) => {
        if (data.length === 0) return; // an empty message is a permission probe
        visitFrame(runtime, data, (envelope) => {
          if (envelope.name === verb) obey(envelope, reply);
          else noteBadMessage(runtime, new MeshError("BAD_MESSAGE", `Not ${verb}.`), subject);
        });
      };
      return info.guarded
        ? subscribeWithRetry(runtime.link, subject, receive)
        : runtime.link.subscribe(subject, receive);
    });
  }

  /** The error with which the broker refused one of a guarded instance's subscriptions, if any. */
  get refusal(): MeshError | undefined {
    if (!this.#info.guarded) return undefined;
    return this.#subscriptions.find(({ refusal }) => refusal)?.refusal;
  }

  /** Refuses a privileged verb that arrived on the plain control subject, and tells the sender why. Returns true if it refused. */
  refuses(order: Envelope, reply: string | undefined): boolean {
    const { id, name } = order;
    const { guarded, agent, instance } = this.#info;
    if (!guarded || (name !== "drain" && name !== "state")) return false;
    if (name === "drain") recordDrain(this.#runtime, this.#info, order, "refused");
    const permit = subjectOf(this.#runtime, name, agent, "*");
    const text = `Instance ${instance} takes ${name} only on ${permit}. Ask as a user that may publish there.`;
    const value = new MeshError("UNAUTHORIZED", text, { details: { agent, permit } }).toJSON();
    sendAnswer(this.#runtime, instance, 0, { id, name, reply, kind: KINDS.error, value });
    return true;
  }

  close(): void {
    for (const subscription of this.#subscriptions) subscription.unsubscribe();
  }
}

/** Sends a privileged verb to an instance. An unguarded instance takes it on the control subject. */
export async function askGuarded(
  runtime: Runtime,
  instance: string,
  verb: Verb,
  timeoutMs: number,
  details?: unknown,
): Promise<unknown> {
  const info = runtime.directory.get(instance)?.info;
  const askApart = (agent: string): Promise<unknown> =>
    askAt(
      runtime,
      { subject: subjectOf(runtime, verb, agent, instance), instance },
      verb,
      timeoutMs,
      details,
    );
  if (info?.guarded) return askApart(info.agent);
  try {
    return await ask(runtime, instance, verb, timeoutMs, details);
  } catch (error) {
    if (!isMeshError(error, "UNAUTHORIZED") || verb !== "drain") throw error;
    // Either a guarded instance that is not in the directory refused, or the broker did, because this user may only drain.
    if (info) return askApart(info.agent).catch(() => Promise.reject(error));
    const agent = (error.details as { agent?: unknown } | undefined)?.agent;
    if (isToken(agent)) return askApart(agent);
    throw error;
  }
}

/** Drains an instance on an operator's order. With PLEXUS_END_ON_DRAIN=1 the process then ends, so that it is replaced. */
export function obeyDrain(
  runtime: Runtime,
  host: { readonly info: InstanceInfo; drain(): Promise<void> },
  order: Envelope,
): void {
  const { log } = runtime;
  recordDrain(runtime, host.info, order);
  void host
    .drain()
    .catch((error: unknown) => log.error({ err: error }, "drain failed"))
    .finally(() => {
      if (fromEnvironment("PLEXUS_END_ON_DRAIN") !== "1") return;
      log.warn({ instance: host.info.instance }, "an operator has drained it: the process ends");
      process.kill(process.pid, "SIGTERM");
    });
}

/** Records in the audit trail who ordered an instance to drain. */
function recordDrain(
  { audit }: Runtime,
  { agent, instance }: InstanceInfo,
  order: Envelope,
  outcome = "ok",
): void {
  audit?.received(order, { action: "agent.drain", target: agent, outcome, details: { instance } });
}
