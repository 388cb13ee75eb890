// Durable graphs, and patterns of agents that work together.
// oxfmt-ignore
export {
  agentNode, append, capabilityAgent, Command, commandNode, CompiledGraph, concurrent, contractNet,
  conversation, debate, decideNode, diffStates, END, estimateTokens, fitTokens, graphContract,
  graphTask, handoff, handoffTool, hostGraph, lastText, MemoryCache, MemoryCheckpointer, messages,
  modelAgent, network, reaction, readRun, readStep, reduced, remoteGraph, removeMessage, Send,
  sequential, START, StateGraph, sum, supervisor, taskAgent, taskNode, taskThread, vote,
} from "@plexus/workflow";
// oxfmt-ignore
export type {
  AgentAnswer, AgentFunction, AgentInput, AgentReply, Agents, AgentSpec, AggregateInput, Bid,
  BusyPolicy, Cache, Channel, Channels, ChatMessage, ChatModels, Checkpointer, Collected,
  CompileOptions, ConcurrentChannels, ConcurrentOptions, ContractNetChannels, ContractNetOptions,
  Contractor, ConversationChannels, ConversationInput, ConversationOutput, DebateChannels,
  DebateOptions, DecideNodeOptions, DurabilityMode, EventKinds, FailedReaction, Goto,
  GraphDescription, GraphHostOptions, GraphOptions, GraphShape, Handoff, HistoryOptions,
  HostedGraph, Interrupt, InvokeOptions, JudgeInput, Message, Migration, ModelAgentOptions,
  NetworkAgentSpec, NetworkChannels, NetworkOptions, NewChatMessage, NewEvent, NewMessage,
  NodeContext, NodeFunction, NodeLog, NodeOptions, NodeReturn, Outcome, OwnedThread, PatternGraph,
  PatternOptions, Peer, PendingWait, Proposed, PublishedEvent, ReactionChannels, ReactionOptions,
  ReadRange, Rejection, RemoteGraph, RemoteOptions, RouteContext, RunRange, RunReport, RunResult,
  RunsCheck, RunStatus, RunStep, SequentialOptions, StateDifference, StateOf, StateSnapshot,
  StepReport, StoredRecord, StoredSnapshot, StoredThread, StreamItem, StreamMode, StuckRun,
  SubgraphOptions, Subscriber, SupervisorOptions, Team, ThreadState, ToolCall, ToolResult, ToolSpec,
  UpdateOf, VoteOptions,
} from "@plexus/workflow";
export type { Attachment } from "@plexus/core";
