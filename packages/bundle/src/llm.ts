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
  AboutOptions, AgentToolsOptions, Allowance, Answer, AnswerCheck, AnswerStream, Ask, Attachment,
  BreakerState, Bucket, BucketOptions, BudgetAlert, BudgetLimit, BudgetOptions, BudgetScope, CacheOptions,
  CacheOutcome, Caller, CallLogOptions, CallOptions, Cell, Charge, CheapFirst, CheapFirstOutcome,
  DeploymentSpec, Effects, Embeddings, Entry, Fact, FactOptions, Facts, Family, FinishReason,
  Fleet, FoundFact, GroupSpec, Guarded, GuardOptions, JsonSchema, KeptFact, LiveContext, Log,
  LoopAnswer, LoopAsk, LoopEvent, LoopOptions, Memory, MemoryContract, MemoryOptions, MemorySpec,
  Message, Meter, ModelCall, ModelCallFilter, ModelRequest, Models, ModelsOptions, NamedBudget,
  ObjectOptions, OnApproval, Price, Quote, RedactionRule, Strategy, Summary, SummaryOptions, Tool,
  RunContext, ToolCall, ToolContext, ToolResult, ToolSource, ToolSpec, Usage,
  AiSdkModel, GroupOptions, ModelSpec, PeriodLimit, Prices, ProviderOptions,
} from "@plexus/llm";
export type { ApprovalRule, LoopMemory, MemoryUse, PromptOptions } from "@plexus/core";
