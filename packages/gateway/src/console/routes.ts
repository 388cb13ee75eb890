import { z } from "zod";
import { read, type Backend } from "./frame/route.ts";
// Needs attention, Data
import { attentionRoutes } from "./attention.ts";
import { recordRoutes } from "./data/records.ts";
import { workspaceRoutes } from "./data/workspaces.ts";
// Runs, Tasks
import { runRoutes } from "./runs/routes.ts";
import { taskRoutes } from "./tasks.ts";

// Assistants
import { assistantRoutes } from "./assistants.ts";

// Agents
import { agentsRoutes } from "./agents/routes.ts";

// Questions, Models
import { modelRoutes } from "./models.ts";
import { questionRoutes } from "./questions.ts";

// Traces
import { traceRoutes } from "./traces.ts";

// Schedules
import { scheduleRoutes } from "./schedules.ts";

/** The console's API. The browser's code takes its types from here. */
export const routes = (backend: Backend, notice?: () => string | undefined) => ({
  notice: read(z.object({}), () => ({ text: notice?.() })),
  // Needs attention, Data
  ...attentionRoutes(backend),
  ...recordRoutes(backend),
  ...workspaceRoutes(backend),
  // Runs, Tasks
  ...runRoutes(backend),
  ...taskRoutes(backend),

  // Assistants
  ...assistantRoutes(backend),

  // Agents
  ...agentsRoutes(backend),

  // Questions, Models
  ...questionRoutes(backend),
  ...modelRoutes(backend),

  // Traces
  ...traceRoutes(backend),

  // Schedules
  ...scheduleRoutes(backend),
});
