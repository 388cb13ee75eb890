import type { Command } from "commander";

/** A command's line in `plexus --help`, and its loader. Commands load lazily, because startup is most of a short command's time. */
type Entry = readonly [summary: string, load: () => Promise<Command>];

/** The commands of `plexus`, as its help lists them. */
export const GROUPS: Readonly<Record<string, Readonly<Record<string, Entry>>>> = {
  Start: {
    init: [
      "create a project of your own",
      async () => (await import("./init/init.ts")).initCommand(),
    ],
    dev: [
      "run your project: a broker and its agents, reloaded as you edit",
      async () => (await import("./dev/dev.ts")).devCommand(),
    ],
    run: [
      "run a service in Python or another language, with its host",
      async () => (await import("./dev/run.ts")).runCommand(),
    ],
    crew: [
      "have coding agents work on your git repository",
      async () => (await import("./crew/crew.ts")).crewCommand(),
    ],
    demo: [
      "watch a trading mesh, or a crew of coding agents, at work",
      async () => (await import("./demo/demo.ts")).demoCommand(),
    ],
  },
  "Give work": {
    call: [
      "call an agent or an entity, and print the answer",
      async () => (await import("./mesh/call.ts")).callCommand(),
    ],
    chat: ["talk to an assistant", async () => (await import("./chat/chat.ts")).chatCommand()],
    task: [
      "submit durable tasks, and follow their progress",
      async () => (await import("./tasks/task.ts")).taskCommand(),
    ],
    schedule: [
      "begin tasks and runs at set times",
      async () => (await import("./schedules/schedule.ts")).scheduleCommand(),
    ],
    inbox: [
      "see and answer all that waits for a person",
      async () => (await import("./inbox/inbox.ts")).inboxCommand(),
    ],
    workflow: [
      "run graphs, and answer what they ask",
      async () => (await import("./workflow/workflow.ts")).workflowCommand(),
    ],
  },
  Watch: {
    console: [
      "see and steer the mesh in a browser",
      async () => (await import("./console/console.ts")).consoleCommand(),
    ],
    agents: [
      "list, inspect and drain the live agents",
      async () => (await import("./agents/agents.ts")).agentsCommand(),
    ],
    tail: [
      "show messages as they pass",
      async () => (await import("./mesh/tail.ts")).tailCommand(),
    ],
    trace: [
      "show a request with all that it has caused",
      async () => (await import("./traces/trace.ts")).traceCommand(),
    ],
    why: [
      "explain an event, a task or a run",
      async () => (await import("./traces/why.ts")).whyCommand(),
    ],
    load: [
      "show how calls and tasks are spread",
      async () => (await import("./mesh/load.ts")).loadCommand(),
    ],
    monitor: [
      "serve the metrics of the whole mesh to Prometheus",
      async () => (await import("./mesh/monitor.ts")).monitorCommand(),
    ],
    llm: [
      "test models; show their usage and budgets",
      async () => (await import("./llm/llm.ts")).llmCommand(),
    ],
  },
  "Read what is stored": {
    conversations: [
      "list an assistant's conversations, with feedback",
      async () => (await import("./chat/conversations.ts")).conversationsCommand(),
    ],
    replay: [
      "try a change on stored conversations or events",
      async () => (await import("./replay/replay.ts")).replayCommand(),
    ],
    eval: [
      "turn a conversation into a test",
      async () => (await import("./chat/eval.ts")).evalCommand(),
    ],
    memory: [
      "show, correct and delete the facts that agents keep",
      async () => (await import("./llm/memory.ts")).memoryCommand(),
    ],
    entity: [
      "show the state of an entity's key, and its history",
      async () => (await import("./mesh/entity.ts")).entityCommand(),
    ],
    topic: [
      "publish events, and operate subscriptions",
      async () => (await import("./topics/topic.ts")).topicCommand(),
    ],
    journal: [
      "list, export, import and verify journals",
      async () => (await import("./journals/journal.ts")).journalCommand(),
    ],
    state: [
      "list shared states and their values",
      async () => (await import("./mesh/state.ts")).stateCommand(),
    ],
    decide: [
      "show votes and their weights; verify a proof",
      async () => (await import("./decisions/decide.ts")).decideCommand(),
    ],
    audit: [
      "show who did what; verify and export the record",
      async () => (await import("./audit/audit.ts")).auditCommand(),
    ],
    workspace: [
      "show shared files, their history and conflicts",
      async () => (await import("./workspace/workspace.ts")).workspaceCommand(),
    ],
  },
  Operate: {
    doctor: [
      "check this machine and the broker",
      async () => (await import("./doctor/doctor.ts")).doctorCommand(),
    ],
    gateway: [
      "offer the agents by HTTP, MCP and A2A",
      async () => (await import("./gateway/gateway.ts")).gatewayCommand(),
    ],
    mcp: [
      "offer the agents to a local MCP client",
      async () => (await import("./gateway/mcp.ts")).mcpCommand(),
    ],
    auth: [
      "give processes roles and credentials; rotate keys",
      async () => (await import("./auth/auth.ts")).authCommand(),
    ],
    backup: [
      "copy all that a running mesh has stored into a folder",
      async () => (await import("./backup/backup.ts")).backupCommand(),
    ],
    restore: [
      "bring a backup into a new broker or cluster",
      async () => (await import("./backup/restore.ts")).restoreCommand(),
    ],
    migrate: [
      "bring the stored data to this release's version",
      async () => (await import("./mesh/migrate.ts")).migrateCommand(),
    ],
    dlq: [
      "retry or discard tasks that have failed for good",
      async () => (await import("./dead-letters/dlq.ts")).dlqCommand(),
    ],
    queue: [
      "count, pause and resume the queues of tasks",
      async () => (await import("./tasks/queue.ts")).queueCommand(),
    ],
    autoscale: [
      "start and stop replicas as the load asks",
      async () => (await import("./autoscale/autoscale.ts")).autoscaleCommand(),
    ],
    deploy: [
      "write a Helm chart that runs your mesh file",
      async () => (await import("./deploy/deploy.ts")).deployCommand(),
    ],
    halt: [
      "stop an agent, or all of them",
      async () => (await import("./agents/halt.ts")).haltCommand(),
    ],
    resume: ["end a halt", async () => (await import("./agents/halt.ts")).resumeCommand()],
    token: [
      "issue and revoke session tokens",
      async () => (await import("./tokens/token.ts")).tokenCommand(),
    ],
    prune: [
      "delete what has ended long ago, and free the store",
      async () => (await import("./mesh/prune.ts")).pruneCommand(),
    ],
    forget: [
      "make what is stored about a person unreadable",
      async () => (await import("./mesh/forget.ts")).forgetCommand(),
    ],
    shards: [
      "show who owns the partitions of entities",
      async () => (await import("./mesh/shards.ts")).shardsCommand(),
    ],
    locks: [
      "show who holds and who waits for locks",
      async () => (await import("./mesh/locks.ts")).locksCommand(),
    ],
  },
};
