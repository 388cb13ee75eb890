import { paint } from "./terminal.ts";
import { printTable } from "./table.ts";

/** As `graphContract` names the hosts of a graph. Loading the package of graphs to ask it would slow every list. */
const PREFIX = "workflow-";

interface Instance {
  readonly agent: string;
}

/** Whether an instance is no agent of the user's, but what Plexus hosts a graph with. */
export function isGraphHost({ agent }: Instance): boolean {
  return agent.startsWith(PREFIX);
}

/** Folds such instances into a row for each graph. */
export function printGraphHosts(instances: readonly Instance[]): void {
  const graphs = Map.groupBy(instances, ({ agent }) => agent.slice(PREFIX.length));
  printTable(
    ["GRAPH", "HOSTS"],
    [...graphs].map(([name, hosts]) => [paint("bold", name), String(hosts.length)]),
  );
}
