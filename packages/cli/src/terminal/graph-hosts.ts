import { GRAPH_PREFIX } from "@plexus/core";
import { print } from "./output.ts";
import { paint } from "./terminal.ts";
import { printTable } from "./table.ts";

interface Instance {
  readonly agent: string;
}

/** Whether an instance is Plexus's host of a graph, and not one of the user's agents. */
export function isGraphHost({ agent }: Instance): boolean {
  return agent.startsWith(GRAPH_PREFIX);
}

/** Prints instances with `printRows`. Unless `all` is set, the hosts of each graph are folded into one row of a second table. */
export function printInstances<T extends Instance>(
  instances: readonly T[],
  all: boolean | undefined,
  printRows: (listed: T[]) => void,
): void {
  const folded = all ? [] : instances.filter(isGraphHost);
  const listed = instances.filter((one) => !folded.includes(one));
  if (listed.length > 0) printRows(listed);
  if (folded.length === 0) return;
  if (listed.length > 0) print("");
  const graphs = Map.groupBy(folded, ({ agent }) => agent.slice(GRAPH_PREFIX.length));
  printTable(
    ["GRAPH", "HOSTS"],
    [...graphs].map(([name, hosts]) => [paint("bold", name), String(hosts.length)]),
  );
}
