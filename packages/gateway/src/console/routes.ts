import { z } from "zod";
import { read, type Backend } from "./frame/route.ts";
// Routes of the pages "Needs attention" and "Data"
import { attentionRoutes } from "./attention.ts";
import { recordRoutes } from "./data/records.ts";
import { workspaceRoutes } from "./data/workspaces.ts";
// Routes of the pages "Runs" and "Tasks"
import { runRoutes } from "./runs/routes.ts";
import { taskRoutes } from "./tasks.ts";

// Routes of the page "Assistants"
import { assistantRoutes } from "./assistants.ts";

// Routes of the page "Agents"
import { agentsRoutes } from "./agents/routes.ts";

// Routes of the pages "Questions" and "Models"
import { modelRoutes } from "./models.ts";
import { questionRoutes } from "./questions.ts";

// Routes of the page "Traces"
import { traceRoutes } from "./traces.ts";

// Routes of the page "Schedules"
import { scheduleRoutes } from "./schedules.ts";

// Routes of the page "Topics"
import { topicRoutes } from "./topics.ts";

/** The console's API. The browser's code takes its types from here. */
export const routes = (backend: Backend, notice?: () => string | undefined) => ({
  notice: read(z.object({}), () => ({ text: notice?.(), halts: backend.mesh.halts() })),
  ...attentionRoutes(backend),
  ...recordRoutes(backend),
  ...workspaceRoutes(backend),
  ...runRoutes(backend),
  ...taskRoutes(backend),

  ...assistantRoutes(backend),

  ...agentsRoutes(backend),

  ...questionRoutes(backend),
  ...modelRoutes(backend),

  ...traceRoutes(backend),

  ...scheduleRoutes(backend),

  ...topicRoutes(backend),
});
