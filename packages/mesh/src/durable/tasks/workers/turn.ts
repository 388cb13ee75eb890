import { KINDS, type NextAttempt } from "@plexus/core";
import { dispatcherOf } from "../../../base/event-task-id.ts";
import { brokerTime } from "../../../transport/jetstream/broker-time.ts";
import type { Delivery } from "../../../transport/pulling/delivery.ts";
import { AWAITS_TURN, addressOf, type TaskAddress } from "../../../transport/tasks/task-lane.ts";
import { RECHECK, SET_ASIDE, carriedHeaders, resultFields } from "../message.ts";
import { supersede } from "../requeue.ts";
import { requeueSubject } from "../placement.ts";
import type { TaskServices } from "../services.ts";

/*
 * A retry of a dead letter queues its task again. The host that gets such a task of a listener sets it aside, and the
 * dispatcher moves it back when its key is free. So the order does not depend on the rights of who retries.
 */

/** The parts of a task's execution that setting it aside uses. */
interface Run {
  readonly owner: { readonly services: TaskServices };
  readonly instance: string;
  readonly address: TaskAddress;
  readonly delivered: Delivery;
  readonly ownership: {
    done(task: "requeued"): void;
    leaveQueued(next: NextAttempt): Promise<void>;
  };
}

const ASIDE_MS = 600_000; // the broker then queues the task again, in case no dispatcher does
const NO_ROOM: NextAttempt = { delayMs: 500, attempt: 1, refusals: { postponed: 1, since: 0 } };

/** Stores a task where no host fetches it, acknowledges its delivery, and tells the dispatcher. */
export async function awaitTurn(run: Run): Promise<void> {
  const { services } = run.owner;
  const { subjects, outbox, link } = services.runtime;
  const { agent, capability, id } = run.address;
  const lane = requeueSubject(subjects, run.address);
  const message = {
    subject: subjects.task(agent, capability, AWAITS_TURN, addressOf(lane).tenant, id),
    data: run.delivered.data,
    headers: {
      ...carriedHeaders(run.delivered),
      "Nats-Schedule": `@at ${brokerTime(Math.ceil(await services.store.clock.now()) + ASIDE_MS)}`,
      "Nats-Schedule-Target": lane,
      [RECHECK]: "1",
    },
  };
  const stored = await services.retryUntilDecided(() =>
    supersede(services, run.delivered, message),
  );
  if (stored === "full") return run.ownership.leaveQueued(NO_ROOM);
  run.ownership.done("requeued");
  const client = dispatcherOf(agent, capability);
  const fields = resultFields({ id, client, name: SET_ASIDE }, run.instance, { value: null }, 1);
  if (link.connected) outbox.add(subjects.taskEvents(client), { ...fields, kind: KINDS.event });
}
