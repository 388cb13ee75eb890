// Language models with budgets and fallbacks, tools and memory.
export {
  agentTool,
  agentTools,
  breaker,
  localFleet,
  memory,
  MODEL_CALLS,
  openMemory,
  openModels,
  readModelCalls,
  tool,
} from "@plexus/llm";
// oxfmt-ignore
export type {
  AboutOptions, AgentToolsOptions, AiSdkModel, Answer, AnswerCheck, AnswerStream, Ask, Attachment,
  BreakerState, BudgetAlert, BudgetLimit, BudgetOptions, BudgetScope, CacheOptions, CacheOutcome,
  CallLogOptions, CallOptions, Charge, CheapFirst, CheapFirstOutcome, DeploymentSpec, Effects,
  Embeddings, Fact, FactOptions, Facts, FinishReason, Fleet, FoundFact, GroupOptions, GroupSpec,
  Guarded, GuardOptions, JsonSchema, LiveContext, Log, LoopAnswer, LoopAsk, LoopEvent,
  LoopOptions, Memory, MemoryContract, MemoryOptions, MemorySpec, Message, ModelCall,
  ModelCallFilter, ModelRequest, Models, ModelsOptions, ModelSpec, NamedBudget, ObjectOptions,
  OnApproval, PeriodLimit, Price, Prices, ProviderOptions, Quote, RedactionRule, RunContext,
  Strategy, Summary, SummaryOptions, Tool, ToolCall, ToolContext, ToolResult, ToolSpec, Usage,
} from "@plexus/llm";
export type { ApprovalRule, LoopMemory } from "@plexus/core";
