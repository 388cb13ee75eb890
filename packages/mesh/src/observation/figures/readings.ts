import { isMeshError } from "@plexus/core";
import type { ActivityReport } from "../../base/metrics/activity.ts";
import {
  MAX_ASKED,
  type Busy,
  type FiguresAnswer,
  type FiguresQuestion,
} from "../../base/metrics/local-figures.ts";
import type { FigurePeriod } from "../../base/metrics/tally.ts";
import type { InstanceReport } from "../../runtime/membership/instance-report.ts";
import { ask } from "../../runtime/control/control-request.ts";
import type { InstanceInfo } from "../../runtime/directory.ts";
import type { Runtime } from "../../runtime/runtime.ts";

/** One instance's answer to a request for figures. A host without Plexus reports only how busy it is. */
export interface Reading {
  readonly info: InstanceInfo;
  readonly busy?: Busy;
  readonly activity?: ActivityReport;
  readonly process?: Pick<FiguresAnswer, "cpu" | "memoryBytes" | "events">;
}

/** The client that hosts an instance. */
export const connectionOf = ({ instance }: InstanceInfo): string => instance.replace(/-\d+$/, "");

/** Asks each connection for the figures of all its instances at once. Rejects only if this process cannot ask at all. */
export async function takeReadings(
  runtime: Runtime,
  instances: readonly InstanceInfo[],
  period: FigurePeriod,
  timeoutMs: number,
  minutes = false,
): Promise<Reading[]> {
  const singly = async (group: readonly InstanceInfo[]): Promise<Reading[]> =>
    (await Promise.all(group.map((info) => together([info])))).flat();

  const together = async (group: readonly InstanceInfo[]): Promise<Reading[]> => {
    const first = group[0]!;
    const question: FiguresQuestion = {
      figures: period,
      instances: group.map(({ instance }) => instance),
      ...(minutes && { minutes }),
    };
    try {
      const answer = (await ask(runtime, first.instance, "describe", timeoutMs, question)) as
        | FiguresAnswer
        | InstanceReport;
      if (!("figures" in answer)) {
        const busy = [answer.running + (answer.tasks?.running ?? 0), answer.queued] as const;
        return [{ info: first, busy }, ...(await singly(group.slice(1)))];
      }
      return group.map((info, at) => {
        const own = answer.figures[at];
        return own ? { info, busy: own[0], activity: own[1], process: answer } : { info };
      });
    } catch (error) {
      if (isMeshError(error, "UNAUTHORIZED") || isMeshError(error, "NOT_CONNECTED")) throw error;
      // Ask each instance separately: unless the process hangs, the first instance has just left or the answer was too large.
      if (group.length > 1 && !isMeshError(error, "TIMEOUT")) return singly(group);
      return group.map((info) => ({ info }));
    }
  };

  const asked: Promise<Reading[]>[] = [];
  const connections = Map.groupBy(instances, connectionOf);
  for (const all of connections.values())
    for (let at = 0; at < all.length; at += MAX_ASKED)
      asked.push(together(all.slice(at, at + MAX_ASKED)));
  return (await Promise.all(asked)).flat();
}
