export { StateGraph } from "./graph/graph.ts";
export type { GraphOptions } from "./graph/graph.ts";
export type { NodeFunction, NodeOptions, NodeReturn, SubgraphOptions } from "./graph/node.ts";
export { Command, END, START, Send } from "./model/command.ts";
export type { Goto } from "./model/command.ts";
export { append, messages, reduced, removeMessage, sum } from "./model/channel.ts";
export type { Channel, Channels, Message, NewMessage, StateOf, UpdateOf } from "./model/channel.ts";
export type { NodeContext, NodeLog, RouteContext } from "./model/context.ts";
export { CompiledGraph } from "./graph/compiled-graph.ts";
export type { CompileOptions, InvokeOptions, RunResult } from "./runner/graph-options.ts";
export type { BusyPolicy } from "./model/busy-policy.ts";
export type { Interrupt, PendingWait } from "./model/interrupt.ts";
export type { StreamItem, StreamMode } from "./runner/stream.ts";
export { diffStates } from "./runner/history.ts";
export type { HistoryOptions, StateDifference, StateSnapshot } from "./runner/history.ts";
export { readRun } from "./report/read-run.ts";
export type { RunRange, RunReport } from "./report/read-run.ts";
export { readStep } from "./report/read-step.ts";
export type { StepReport } from "./report/read-step.ts";
export type { GraphShape } from "./report/shape.ts";
export type { RunStep } from "./report/steps.ts";
export type { Migration } from "./storage/migration.ts";
export { MemoryCache } from "./model/node-cache.ts";
export type { Cache } from "./model/node-cache.ts";
export { MemoryCheckpointer } from "./storage/memory-checkpointer.ts";
export type {
  Checkpointer,
  OwnedThread,
  ReadRange,
  StoredRecord,
  StoredSnapshot,
  StoredThread,
  ThreadState,
} from "@plexus/core";
export type { DurabilityMode } from "./threads/run-log.ts";
export type { RunStatus } from "./model/run.ts";
export { agentNode, commandNode, taskNode } from "./remote/agent-nodes.ts";
export { hostedGraphs, knownGraphs } from "./remote/known-graphs.ts";
export { hostGraph } from "./remote/graph-host.ts";
export { graphContract, graphOf } from "./remote/graph-contract.ts";
export type { GraphDescription } from "./remote/graph-contract.ts";
export type { GraphHostOptions, HostedGraph } from "./remote/graph-port.ts";
export { describeStuck, type RunsCheck, type StuckRun } from "./remote/stuck-runs.ts";
export { remoteGraph } from "./remote/remote-graph.ts";
export type { RemoteGraph } from "./remote/remote-graph.ts";
export type { RemoteOptions } from "./remote/thread-client.ts";
export { supervisor } from "./patterns/supervisor.ts";
export type { SupervisorOptions } from "./patterns/supervisor.ts";
export { network } from "./patterns/network.ts";
export type { NetworkAgentSpec, NetworkChannels, NetworkOptions } from "./patterns/network.ts";
export { sequential } from "./patterns/sequential.ts";
export type { SequentialOptions } from "./patterns/sequential.ts";
export { decideNode, type DecideNodeOptions } from "./remote/decide-node.ts";
export { vote, type VoteOptions } from "./patterns/vote.ts";
export { concurrent } from "./patterns/concurrent.ts";
export type {
  AggregateInput,
  ConcurrentChannels,
  ConcurrentOptions,
} from "./patterns/concurrent.ts";
export type { AgentAnswer, Collected } from "./patterns/answers.ts";
export { debate } from "./patterns/debate.ts";
export type { DebateChannels, DebateOptions, JudgeInput } from "./patterns/debate.ts";
export { contractNet } from "./patterns/contract-net.ts";
export type {
  Bid,
  ContractNetChannels,
  ContractNetOptions,
  Contractor,
  Outcome,
  Proposed,
  Rejection,
} from "./patterns/contract-net.ts";
export { reaction } from "./patterns/reaction.ts";
export type {
  EventKinds,
  FailedReaction,
  NewEvent,
  PublishedEvent,
  ReactionChannels,
  ReactionOptions,
  Subscriber,
} from "./patterns/reaction.ts";
export { conversation } from "./patterns/conversation-channel.ts";
export { lastText } from "./patterns/conversation.ts";
export type { ChatMessage, NewChatMessage, ToolCall, ToolResult } from "./patterns/conversation.ts";
export { estimateTokens, fitTokens } from "./patterns/sharing.ts";
export { handoff, handoffTool } from "./patterns/handoff.ts";
export type { Handoff, Peer, ToolSpec } from "./patterns/handoff.ts";
export { modelAgent } from "./patterns/model-agent.ts";
export type { ChatModels, ModelAgentOptions } from "./patterns/model-agent.ts";
export { capabilityAgent, taskAgent } from "./patterns/remote-agents.ts";
export type {
  AgentFunction,
  AgentInput,
  AgentReply,
  AgentSpec,
  Agents,
  ConversationChannels,
  ConversationInput,
  ConversationOutput,
  PatternGraph,
  PatternOptions,
  Team,
} from "./patterns/agent.ts";
export { graphTask } from "./remote/graph-task.ts";
export { readCourse, type CourseEvent } from "./report/read-course.ts";
export { taskOf, taskThread } from "./remote/task-thread.ts";

// For assistants, whose conversations are threads, too. Not public.
export { ThreadClient, boundsOf } from "./remote/thread-client.ts";
export { Takeover, offerResult } from "./threads/takeover.ts";
export { asStep } from "./runner/traced-step.ts";
export { decodeEvents, decodeParts, encodeParts, type Recorded } from "./storage/record.ts";
export { OpenThreads } from "./threads/open-threads.ts";
export { RunLog, acquireThread, type LogWeight } from "./threads/run-log.ts";
export { readFromSnapshot } from "./storage/thread.ts";
