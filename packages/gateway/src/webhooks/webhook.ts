import type { Where } from "../facade/feeds.ts";
import type { Identity } from "../facade/authorizer.ts";
import type { TaskView } from "../facade/task-view.ts";

/** A caller's request for a webhook: for a `task`'s questions and end, a `topic`'s events, or the `questions` of the inbox. */
export interface WebhookRequest {
  /** Replaces the webhook that has this id and task. Default: a new random id. */
  readonly id?: string | undefined;
  readonly url: string;
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /** The signing secret. Default: the secret of the replaced webhook, or a new secret. */
  readonly secret?: string | undefined;
  readonly task?: string | undefined;
  readonly topic?: string | undefined;
  readonly questions?:
    | { readonly from?: string | undefined; readonly for?: string | undefined }
    | undefined;
  readonly where?: Where | undefined;
  /** The position of the last event that the receiver has. Default: the position of the replaced webhook, or of the newest event. */
  readonly after?: number | undefined;
  /** The name of a {@link Format}. Default: the gateway's own format. */
  readonly format?: string | undefined;
  /** JSON that a protocol stores with the webhook. */
  readonly data?: unknown;
}

export interface Webhook extends WebhookRequest {
  readonly id: string;
  readonly secret: string;
  /** Delivery progress: the position in a topic, or for a task the number of questions delivered. */
  readonly after: number;
  /** A random id that distinguishes this webhook from one that it has replaced. */
  readonly serial: string;
  readonly identity: Identity;
  readonly state: "active" | "delivered" | "failed";
  readonly endedAt?: number;
  /** A digest of the task's open questions, once they have been delivered. */
  readonly asked?: string | undefined;
  /** For an inbox webhook, the delivered state of each open or lately closed question, by id. */
  readonly told?: Readonly<Record<string, DeliveredState>> | undefined;
  /** For an inbox webhook: the closings before this time are delivered. 0.9.0 did not store it. */
  readonly since?: number | undefined;
  /** The time that the receiver's last `Retry-After` named. It is stored, so that a gateway that takes over also respects it. */
  readonly notBefore?: number;
  readonly failure?: { readonly attempts: number; readonly message: string } | undefined;
}

/** Builds the JSON body of a notification about a task. */
export type Format = (task: TaskView, webhook: Webhook) => unknown;

/** The state of a question as a webhook last delivered it: the counts of notifications and reminders, and digests of the assignees and the claim. */
export type DeliveredState = readonly [
  messages: number,
  reminders: number,
  to: string,
  claim: string,
  closedAt?: number,
];
