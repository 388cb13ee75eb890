import type { InstanceInfo } from "../directory.ts";
import type { Runtime } from "../runtime.ts";
import { obstacleError, obstaclesOf } from "../control/stopped-hosts.ts";
import { recordFits } from "./record.ts";

const GATHER_MS = 20;
const REVIEW_MS = 500;

/**
 * Publishes this process's broker refusals and stall reasons in the registry records of its instances. Also fails a pending request when
 * another instance's record says that the broker refused the answer.
 */
export function reportObstacles(runtime: Runtime): void {
  const { directory, link, stalls } = runtime;
  let timer: NodeJS.Timeout | undefined;
  let gathering = false;
  const review = (): void => {
    gathering = false;
    if (link.closed) return;
    if (link.refusals.obstacles.present || stalls.reasons().length > 0)
      timer = setTimeout(review, REVIEW_MS).unref();
    publish(runtime);
  };
  link.refusals.obstacles.onNew = stalls.onChange = () => {
    if (gathering) return;
    gathering = true;
    clearTimeout(timer);
    timer = setTimeout(review, GATHER_MS).unref();
  };
  directory.watch(({ type, instance }) => {
    if (type !== "left" && instance.obstacles !== undefined) failRefusedRequests(runtime, instance);
  });
}

/** Updates this process's own instances in the directory, from where the registry writes their records. */
function publish({ client, directory, link, stalls }: Runtime): void {
  const { obstacles } = link.refusals;
  const reported = new Set<string>();
  for (const peer of directory.peers()) {
    if (!peer.id.startsWith(`${client}-`)) continue;
    const { obstacles: _, stalled: _stalled, ...plain } = peer.info;
    // The reply subjects that the broker refuses change with every call, so only one instance per agent reports them.
    const first = !reported.has(plain.agent);
    reported.add(plain.agent);
    const own = obstacles.of(plain.agent).filter(({ stops }) => first || stops !== "answers");
    const stalled = stalls.reasons(plain.agent);
    const info = {
      ...plain,
      ...(own.length > 0 && { obstacles: own }),
      ...(stalled.length > 0 && { stalled }),
    };
    if (recordFits(info, link.maxPayload)) directory.put(info); // otherwise only the log shows the problem
  }
}

function failRefusedRequests({ inbox, subjects }: Runtime, info: InstanceInfo): void {
  const obstacle = obstaclesOf(info).find(({ stops }) => stops === "answers");
  if (obstacle === undefined) return;
  const frames = new Set(obstacle.parts);
  const calls = subjects.rpc(info.agent, "");
  inbox.unanswerable(
    ({ frame = "", subject, target }) =>
      frames.has(frame) && (target === info.instance || subject?.startsWith(calls) === true),
    obstacleError(info, obstacle, "The request has arrived and may have run. "),
  );
}
