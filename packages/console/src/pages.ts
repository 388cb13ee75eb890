import type { PageEntry } from "./frame/router.ts";
// The pages "Needs attention" and "Data"
import { Attention } from "./attention/attention.tsx";
import { Conflict } from "./data/conflict.tsx";
import { Data } from "./data/data.tsx";
import { Journal, State } from "./data/records.tsx";
import { Workspace, WorkspaceDiff, WorkspaceFile } from "./data/workspace.tsx";
// The pages "Runs" and "Tasks"
import { Run } from "./runs/run.tsx";
import { Runs } from "./runs/runs.tsx";
import { Task } from "./tasks/task.tsx";
import { Tasks } from "./tasks/tasks.tsx";

// The pages under "Assistants"
import { Assistants } from "./assistants/assistants.tsx";
import { AssistantChat } from "./assistants/chat.tsx";
import { Assistant } from "./assistants/conversations.tsx";

// The pages under "Agents"
import { Agent } from "./agents/agent.tsx";
import { Agents } from "./agents/agents.tsx";

// The pages "Questions" and "Models"
import { Inbox } from "./inbox/inbox.tsx";
import { ModelCall } from "./models/calls.tsx";
import { Models } from "./models/models.tsx";

// The pages under "Traces"
import { Trace } from "./traces/trace.tsx";
import { Traces } from "./traces/traces.tsx";
import { AskWhy, Why } from "./traces/why.tsx";

// The pages under "Schedules"
import { Schedule } from "./schedules/schedule.tsx";
import { Schedules } from "./schedules/schedules.tsx";

// The pages under "Topics"
import { Subscription } from "./topics/subscription.tsx";
import { Topic, Topics } from "./topics/topics.tsx";

/** The routes of the console. The first page whose path matches is shown, with the path's `:parameters` as its props. */
export const PAGES: readonly PageEntry[] = [
  ["/", Attention],
  ["/data", Data],
  ["/data/journals/:name", Journal],
  ["/data/states/:name", State],
  ["/data/workspaces/:name", Workspace],
  ["/data/workspaces/:name/files/:path", WorkspaceFile],
  ["/data/workspaces/:name/diff", WorkspaceDiff],
  ["/data/workspaces/:name/conflicts/:id", Conflict],
  ["/runs", Runs],
  ["/runs/:graph/:id", Run],
  ["/tasks", Tasks],
  ["/tasks/:id", Task],

  ["/assistants", Assistants],
  ["/assistants/:name", Assistant],
  ["/assistants/:name/:id", AssistantChat],

  ["/agents", Agents],
  ["/agents/:name", Agent],

  ["/questions", Inbox],
  ["/models", Models],
  ["/models/:id", ModelCall],

  ["/traces", Traces],
  ["/traces/:id", Trace],
  ["/why", AskWhy],
  ["/why/:id", Why],

  ["/schedules", Schedules],
  ["/schedules/:name", Schedule],

  ["/topics", Topics],
  ["/topics/:topic", Topic],
  ["/topics/:topic/:subscription", Subscription],
  ["/data/topics/:topic", Topic], // for links that were saved with version 0.4 or earlier
];
