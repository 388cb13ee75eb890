import { readFileSync } from "node:fs";

/** Pages that stay open on a screen: the gateway's CPU at rest is measured with each. */
export const WATCHED = ["/", "/runs", "/tasks", "/agents", "/questions", "/traces", "/schedules"];

/** `:name` stands for an id of the mesh. */
export const VISITED = [
  ...WATCHED,
  "/questions?tab=closed",
  "/runs?state=failed",
  "/runs/review/draft-1",
  "/runs/review/draft-2?tab=compare&with=draft-0",
  "/runs/chat/long",
  "/runs/chat/long?tab=conversation",
  "/tasks?q=mailbox",
  "/tasks/:task",
  "/agents/worker-0?tab=instances",
  "/models",
  "/models/:call",
  "/traces/:trace",
  "/why",
  "/why/draft-1",
  "/why/:task",
  "/schedules?tab=queues",
  "/schedules/digest-0",
  "/topics",
  "/topics/orders",
  "/topics/orders/billing",
  "/data",
  "/data/topics/orders",
  "/data/journals/ledger",
  "/data/states/flags",
  "/data/workspaces/shop",
  "/data/workspaces/shop/files/cart.ts",
  "/data/workspaces/shop/diff?from=1&to=2",
  "/data/workspaces/shop/conflicts/:conflict",
];

/** The console's pages that are missing above. */
export function unvisited(): string[] {
  const table = readFileSync(
    new URL("../../../packages/console/src/pages.ts", import.meta.url),
    "utf8",
  );
  return Array.from(table.matchAll(/\["(\/[^"]*)"/g), ([, path]) => path!).filter((path) => {
    const pattern = new RegExp(`^${path.replaceAll(/:\w+/g, "[^/?]+")}(\\?|$)`);
    return !VISITED.some((one) => pattern.test(one));
  });
}
