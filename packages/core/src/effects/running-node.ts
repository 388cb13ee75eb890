import type { AwaitedResults } from "./awaited-results.ts";
import type { UnsafeSends } from "./unsafe-sends.ts";

/** Gives the mesh what the current node has awaited and sent. The graph runner implements this. */
export const runningNode = {
  results: (): AwaitedResults | undefined => undefined,
  sends: (): UnsafeSends | undefined => undefined,
};
