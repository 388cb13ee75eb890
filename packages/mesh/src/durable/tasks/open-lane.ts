import { DEFAULT_TENANT, type ResolvedDurability } from "@plexus/core";
import { isLargeLane, type TaskLane } from "../../transport/stores/task-lane.ts";
import { sendTaskControl } from "../../runtime/control-message.ts";
import { newId } from "../../runtime/runtime.ts";
import { OWN_LANE } from "./placement.ts";
import type { TaskServices } from "./services.ts";

/** Creates a task queue (lane) for a tenant, an instance or large values, if it is missing, and notifies the agent's hosts of it. */
export async function openLane(
  services: TaskServices,
  lane: TaskLane,
  durability: ResolvedDurability,
): Promise<void> {
  const { runtime, store } = services;
  // A task in an instance's own queue may later move to the shared queue for large values, so create that queue too.
  if (isLargeLane(lane.priority) && lane.tenant.startsWith(OWN_LANE))
    await openLane(services, { ...lane, tenant: DEFAULT_TENANT }, durability);
  const common = lane.tenant === DEFAULT_TENANT && { ...durability, tenantConcurrency: Infinity };
  if (!(await store.openLane(lane, common || durability))) return;
  sendTaskControl(runtime, "lane", newId(), lane.agent);
}
