import { DEFAULT_TENANT, MeshError, entity, forTenant, type Entity, type Work } from "@plexus/core";
import { z } from "zod";
import type { CommandOptions } from "../entities/command-route.ts";
import type { Session } from "../../session.ts";
import { owningTenant } from "../../runtime/handler-context.ts";
import { keyedId } from "../tasks/keyed-task.ts";
import { ThreadStore } from "../threads/threads.ts";
import { agentOf, inputAt } from "./definition.ts";
import { withInput } from "./large-input.ts";
import type { Definition } from "./schedule.ts";
import type { Firings } from "./step.ts";
import { isFinal } from "../threads/record.ts";

const TIMEOUT_MS = 5_000;
const LARGE_TIMEOUT_MS = 60_000;
const FIRST_WAIT_MS = 20;
const ANYTHING = { input: z.unknown(), output: z.unknown() };

/** Starts and cancels the tasks and runs of schedules. Schedule name and firing time form a task's key, or a run's thread and id. */
export class ScheduledWork implements Firings {
  readonly #session: Session;
  readonly #graphs = new Map<string, Entity>();

  constructor(session: Session) {
    this.#session = session;
  }

  /** @param manual the work that has triggered the schedule by hand */
  async begin(schedule: Definition, due: number, manual?: Work): Promise<string> {
    const { name, target, priority, deadlineMs, about } = schedule;
    const time = new Date(due).toISOString().replaceAll(/[-:]|\.000|\./g, "");
    const key = `${name}-${time}${manual ? "-manual" : ""}`;
    const input = inputAt(await withInput(this.#session, schedule), due);
    const tenant = schedule.tenant ?? (manual ? owningTenant(manual) : DEFAULT_TENANT);
    if ("graph" in target) return forTenant(tenant, () => this.#run(schedule, key, input));
    // A store of 0.9.0 may have this firing's task without the tenant, and no note of the firing.
    const plainId = keyedId(target.agent, target.capability, `schedule:${key}`);
    const { store } = this.#session.tasks.services(target.agent);
    if (
      tenant !== DEFAULT_TENANT &&
      ((await store.queued(plainId)) ?? (await store.result(plainId)))
    )
      return plainId;
    const task = await this.#session.tasks.submitByName(target.agent, target.capability, input, {
      key: `schedule:${key}`,
      tenant,
      unattended: true,
      contentType: schedule.contentType,
      anyInput: true,
      timeout: "reference" in schedule && schedule.reference ? LARGE_TIMEOUT_MS : TIMEOUT_MS,
      ...(about && { about }),
      ...(priority && { priority }),
      ...(deadlineMs && { deadline: deadlineMs }),
    });
    return task.id;
  }

  async isOpen(schedule: Definition, id: string): Promise<boolean> {
    if ("graph" in schedule.target)
      return !isFinal((await this.#threads(schedule).summary(id))?.state ?? "over");
    const found = await this.#session.tasks.services(agentOf(schedule)).store.find(id);
    return found !== undefined && "queued" in found;
  }

  async cancel(schedule: Definition, id: string): Promise<void> {
    const reason = `Schedule ${schedule.name} has fired again.`;
    if ("graph" in schedule.target)
      await forTenant(undefined, () => this.#command(schedule, id, "cancel", { reason }));
    else await this.#session.tasks.open(id, agentOf(schedule)).cancel();
  }

  /** Starts a run, and waits until it is recorded. The owner's answer is not enough, as an unrecorded run dies with the owner. */
  async #run(schedule: Definition, thread: string, input: unknown): Promise<string> {
    const message = { input, caller: "none", ...(schedule.strays && { strays: schedule.strays }) };
    for (let waitMs = FIRST_WAIT_MS; waitMs < TIMEOUT_MS; waitMs *= 2) {
      await this.#command(schedule, thread, "invoke", { ...message, waitMs });
      if (await this.#threads(schedule).summary(thread)) return thread;
    }
    throw new MeshError("TIMEOUT", `The run on thread ${thread} is not recorded yet.`);
  }

  #command(schedule: Definition, thread: string, verb: string, message: object): Promise<unknown> {
    const command = this.#session.entities.client(this.#contract(schedule), thread)[verb];
    const options = {
      anyInput: true,
      timeout: TIMEOUT_MS,
      ...(verb === "invoke" && { id: thread }),
    };
    return (command as (input: object, options: CommandOptions) => Promise<unknown>)(
      message,
      options,
    );
  }

  #threads(schedule: Definition): ThreadStore {
    return new ThreadStore(
      this.#session.entities.servicesOf(agentOf(schedule)),
      this.#contract(schedule),
    );
  }

  #contract(schedule: Definition): Entity {
    const name = agentOf(schedule);
    const commands = { invoke: ANYTHING, cancel: ANYTHING };
    return this.#graphs.getOrInsertComputed(name, () =>
      entity(name, { state: z.null(), initial: null, events: {}, fold: {}, commands }),
    );
  }
}
