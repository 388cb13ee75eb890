import { MeshError } from "@plexus/core";
import type { Obstacle } from "../../transport/permissions/active-refusals.ts";
import { ask } from "./control-request.ts";
import type { InstanceInfo } from "../directory.ts";
import type { Runtime } from "../runtime.ts";

const ANSWER_MS = 300;
const CANNOT: Readonly<Record<Obstacle["stops"], string>> = {
  calls: "hear calls",
  commands: "serve its partitions",
  tasks: "fetch tasks",
  answers: "answer",
  schedules: "fire schedules",
  record: "stay in the registry",
};

/** The operations that the broker refuses an instance, according to the instance's own report. */
export function obstaclesOf({ obstacles }: Pick<InstanceInfo, "obstacles">): Obstacle[] {
  // Validate the entries, because another process wrote them.
  const all: readonly (Obstacle | null)[] = Array.isArray(obstacles) ? obstacles : [];
  return all.filter(
    (one): one is Obstacle =>
      typeof one?.message === "string" &&
      Object.hasOwn(CANNOT, one.stops) &&
      Array.isArray(one.parts ?? []),
  );
}

/** One error for each operation that the broker refuses an instance, naming the permission or limit. */
export function whatStops(info: InstanceInfo): MeshError[] {
  return obstaclesOf(info).map((obstacle) => obstacleError(info, obstacle));
}

/** @param lead text to put before the message, about the work that is waiting for the instance */
export function obstacleError(
  { agent, instance }: Pick<InstanceInfo, "agent" | "instance">,
  { stops, code, message }: Obstacle,
  lead = "",
): MeshError {
  const text = `${lead}Instance ${instance} of ${agent} cannot ${CANNOT[stops]}. The broker tells it: ${message}`;
  const details = { instance, stops };
  return new MeshError(code === "LIMIT_EXCEEDED" ? code : "UNAUTHORIZED", text, { details });
}

/** An error if the broker keeps every one of these instances from an operation, else undefined. @param part a lane of tasks */
export function allStopped(
  instances: readonly Pick<InstanceInfo, "agent" | "instance" | "obstacles">[],
  stops: Obstacle["stops"],
  part?: string,
): MeshError | undefined {
  const concerns = (one: Obstacle): boolean =>
    one.stops === stops && (part === undefined || one.parts?.includes(part) !== false);
  const found = instances.map((info) => obstaclesOf(info).find(concerns));
  if (found[0] === undefined || found.includes(undefined)) return undefined;
  return obstacleError(instances[0]!, found[0]);
}

/** Asks an agent's last departed instance why it left. It may still be alive, but unable to write to the registry. */
export async function whyGone(runtime: Runtime, agent: string): Promise<MeshError | undefined> {
  const { departed } = runtime.directory;
  const instance = departed.get(agent);
  if (instance === undefined) return undefined;
  const report = await ask(runtime, instance, "describe", ANSWER_MS).catch(() => undefined);
  const obstacles = obstaclesOf(report ?? {});
  const obstacle = obstacles.find(({ stops }) => stops === "record" || stops === "calls");
  if (obstacle) return obstacleError({ agent, instance }, obstacle);
  if (departed.get(agent) === instance) departed.delete(agent);
  return undefined;
}
