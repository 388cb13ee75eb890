import { checkOpenWork, type InstanceInfo, type Mesh } from "@plexus/mesh";
import { notChecked, type Check } from "./check.ts";

const check = "open work";
const WITHIN_MS = 3_000;

/** Checks for open tasks and events that the deployed code cannot continue. Only hosts have the contracts, so they are asked. */
export async function openWorkChecks(mesh: Mesh): Promise<Check[]> {
  const able = mesh
    .agents()
    .filter(({ meshVersion, collects }) => meshVersion !== undefined && !collects);
  const oldestFirst = able.toSorted((a, b) => a.startedAt - b.startedAt);
  // A deploy need not change the version, so the newest host speaks for each.
  const newest = new Map(oldestFirst.map((one) => [`${one.agent} ${one.version}`, one]));
  const ofHost = async ({ agent, version, instance }: InstanceInfo): Promise<Check[]> => {
    const found = await checkOpenWork(mesh, instance, WITHIN_MS);
    if (found === null) return [];
    const { checked, open, problems } = found;
    if (problems.length > 0)
      return problems.map(({ text, remedy }) => ({ check, status: "warn", detail: text, remedy }));
    if (open === 0) return [];
    const detail = `version ${version} of ${agent} accepts the input of ${checked} of ${open} open tasks and events`;
    if (checked === open) return [{ check, status: "ok", detail }];
    return [{ check, status: "unknown", detail, remedy: "To read the rest: plexus replay --open" }];
  };
  const all = Array.from(newest.values(), (host) =>
    ofHost(host).catch((error: unknown) => [notChecked(`${check} of ${host.agent}`, error)]),
  );
  return (await Promise.all(all)).flat();
}
