import type { PageEntry } from "./frame/router.ts";
// Needs attention, Data
import { Attention } from "./attention/attention.tsx";
// Runs, Tasks

// Agents

// Questions, Models

// Traces

// Schedules

/** The first whose path matches is shown, with the path's `:parameters` as its properties. */
export const PAGES: readonly PageEntry[] = [
  // Needs attention, Data
  ["/", Attention],
  // Runs, Tasks

  // Agents

  // Questions, Models

  // Traces

  // Schedules
];
