import type { PageEntry } from "./frame/router.ts";
// Needs attention, Data
import { Attention } from "./attention/attention.tsx";
// Runs, Tasks
import { Run } from "./runs/run.tsx";
import { Runs } from "./runs/runs.tsx";
import { Task } from "./tasks/task.tsx";
import { Tasks } from "./tasks/tasks.tsx";

// Agents

// Questions, Models

// Traces

// Schedules

/** The first whose path matches is shown, with the path's `:parameters` as its properties. */
export const PAGES: readonly PageEntry[] = [
  // Needs attention, Data
  ["/", Attention],
  // Runs, Tasks
  ["/runs", Runs],
  ["/runs/:graph/:id", Run],
  ["/tasks", Tasks],
  ["/tasks/:id", Task],

  // Agents

  // Questions, Models

  // Traces

  // Schedules
];
