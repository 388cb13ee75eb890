export { breaker } from "./guard.ts";
export type { GuardOptions, Guarded } from "./guard.ts";
export type { BreakerState } from "./resilience/breaker.ts";
export { openModels } from "./models.ts";
export type { Models, ModelsOptions, ObjectOptions } from "./models.ts";
export type {
  Answer,
  AnswerCheck,
  Ask,
  CallOptions,
  Charge,
  CheapFirstOutcome,
} from "./answers/answer.ts";
export { askJudge, type JudgeQuestion, type JudgeVerdict } from "./judge.ts";
export { JsonForm } from "./answers/structured.ts";
export type { AnswerStream } from "./routing/answer-stream.ts";
export { environmentGroups } from "./routing/environment.ts";
export type { AiSdkModel, DeploymentSpec, Price } from "./providers/families/deployment-spec.ts";
export { resolveGroups } from "./routing/group.ts";
export type { CheapFirst, GroupOptions, GroupSpec } from "./routing/group.ts";
export { isModelName, type ModelSpec } from "./routing/model-names.ts";
export { guessInput } from "./routing/metering.ts";
export type { OwnLimits } from "./routing/open-groups.ts";
export type { Quote } from "./routing/quote.ts";
export type { SavingsRow } from "./spending/savings.ts";
export { parseAnswer as parseModelJson } from "./providers/sent-request.ts";
export type { Strategy } from "./routing/router.ts";
export type { FailureKind } from "./base/failure.ts";
export {
  budgetBucket,
  declareBudget,
  listBudgets,
  readBudget,
  releaseBudget,
  setBudget,
} from "./spending/budget-admin.ts";
export type { BudgetAlert } from "./spending/budgets.ts";
export type {
  BudgetOptions,
  BudgetScope,
  NamedBudget,
  PeriodLimit,
} from "./spending/budget-limits.ts";
export type { BudgetReport } from "./spending/budget-admin.ts";
export type { Amount, BudgetLimit } from "./base/amount.ts";
export type { CacheOptions, CacheOutcome } from "./answers/cache.ts";
export type { CallLogOptions } from "./calls/call-log.ts";
export { readModelCalls, type ModelCallFilter } from "./calls/read-calls.ts";
export { MODEL_CALLS, type ModelCall } from "./calls/record.ts";
export type { RedactionRule } from "./calls/redaction.ts";
export type { Prices } from "./providers/prices/own-prices.ts";
export { WaitingCap, type Reserve } from "./spending/waiting-cap.ts";
export { isExhausted } from "./spending/exhaustion.ts";
export { closeBreaker, readHealth } from "./resilience/health.ts";
export type { HealthReport } from "./resilience/health.ts";
export { readLastHour, readSavings, readUsage, usageBucket } from "./spending/usage-ledger.ts";
export type { UsageRow } from "./spending/usage-ledger.ts";
export { agentTool, tool } from "./tools/tool.ts";
export type { RunContext, Tool, ToolContext } from "./tools/tool.ts";
export type { UserOutput } from "./tools/user-tool.ts";
export { resultOfGenerator } from "./tools/generator.ts";
export { agentTools, type AgentToolsOptions } from "./tools/agent-tools.ts";
export type { LiveContext } from "@plexus/core";
export type { OnApproval } from "./tools/approval.ts";
export type { Effects, LoopAnswer, LoopAsk, LoopEvent, LoopOptions } from "./tools/loop.ts";
export { localFleet } from "./base/local-fleet.ts";
export type { Bucket, Fleet, Meter } from "./base/fleet.ts";
export type { Log } from "./base/log.ts";
export type {
  FinishReason,
  JsonSchema,
  Message,
  ModelRequest,
  ProviderOptions,
  SectionLabel,
  TextSection,
  ToolCall,
  ToolResult,
  ToolSpec,
  Usage,
} from "./base/model.ts";
export type { Embeddings } from "./answers/embeddings.ts";
export { memory, type MemoryContract, type MemorySpec } from "./memory/contract.ts";
export { openMemory } from "./memory/open-memory.ts";
export type { AboutOptions, Facts, Memory, MemoryOptions } from "./memory/open-memory.ts";
export type { Fact } from "./memory/fact.ts";
export type { FactOptions, FoundFact } from "./memory/facts.ts";
export type { Attachment, Summary, SummaryOptions } from "@plexus/core";
export { interception, type CallInterceptor } from "./call-interceptor.ts";
