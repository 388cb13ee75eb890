import type { Edge } from "../server/edge.ts";
import { mountAgents } from "./agents.ts";
import { mountTasks } from "./tasks.ts";

export function mountHttp(edge: Edge): void {
  mountAgents(edge);
  mountTasks(edge);
}
