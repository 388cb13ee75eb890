import "./base/zod-version.ts";

export { agent, describeAgent } from "./contracts/agent.ts";
export type {
  Agent,
  AgentDescription,
  Capability,
  CapabilityDescription,
  Listener,
} from "./contracts/agent.ts";
export {
  checkFrom,
  resolveGather,
  type From,
  type Gather,
  type Listening,
} from "./contracts/listener.ts";
export { commandRetry, describeEntity, entity, foldRecorded } from "./contracts/entity.ts";
export type { Command, Entity, Folds } from "./contracts/entity.ts";
export { isTopicAgent, topicAgent } from "./contracts/topic-agent.ts";
export { journal } from "./contracts/journal.ts";
export type { EventSchemas, Journal } from "./contracts/journal.ts";
export { EventTypes, packEvent, unpackEvent } from "./contracts/versioned-event.ts";
export type { EventSpec, RecordedEvent, VersionedEvent } from "./contracts/versioned-event.ts";
export {
  parameterPattern,
  partitionSubject,
  topic,
  NO_PARAMETER,
  topicKey,
  topicPartition,
  topicPattern,
  topicSubject,
} from "./contracts/topic.ts";
export { brokerSubject, outsideToken, type OutsideTopic } from "./contracts/outside-topic.ts";
export type { Topic, TopicSpec } from "./contracts/topic.ts";
export { deadLetterTopic, deadLetterTopicsOf } from "./contracts/dead-letter-topic.ts";
export type { DeadLetterEvent, DeadLetterTopic } from "./contracts/dead-letter-topic.ts";
export { statedLimits, withLimitsOf } from "./contracts/durable-topic.ts";
export type { DurableTopic, ResolvedDurableTopic } from "./contracts/durable-topic.ts";
export { state } from "./contracts/state.ts";
export type { State, StateSpec } from "./contracts/state.ts";
export {
  ERROR_CODES,
  MeshError,
  canceledError,
  fromWireError,
  ignoring,
  isMeshError,
  isOfOperation,
  ofOperation,
  overloaded,
  quote,
  toMeshError,
  withoutWords,
} from "./base/errors.ts";
export {
  FLUSHING_BROKER,
  OLDEST_BROKER,
  compareVersions,
  isSupportedBroker,
} from "./base/broker-version.ts";
export type { ErrorCode, MeshErrorOptions, WireError } from "./base/errors.ts";
export { causeLines, isError, withRootCause } from "./base/error-cause.ts";
export { stackOf } from "./base/error-stack.ts";
export { MAX_TIMER_MS, toMs, toTimerMs } from "./base/duration.ts";
export type { Duration } from "./base/duration.ts";
export { onAbort, raceSignal, settledWithin, sleep } from "./base/abort.ts";
export { BoundedMap, BoundedSet, dropOldest } from "./base/bounded.ts";
export { ChurnMap, ChurnSet } from "./base/churn.ts";
export { mapConcurrently } from "./resilience/concurrently.ts";
export { Fifo } from "./resilience/fifo.ts";
export { Semaphore, type WaitQueue, type Waiting } from "./resilience/semaphore.ts";
export { KeyedLock } from "./resilience/keyed-lock.ts";
export { defined, isObject, isPlainObject, isThenable } from "./base/objects.ts";
export { truncate, truncateMiddle } from "./base/truncate.ts";
export { oneAtATime, type InTurn } from "./base/one-at-a-time.ts";
export type { Random } from "./base/clock.ts";
export { createUlid, hexToUlid, ulidLowBits, ulidToHex, ulidToTraceparent } from "./base/ulid.ts";
export { MAX_OPEN_PER_KEY, type Flow, type ResolvedFlow } from "./contracts/flow.ts";
export { PRIORITIES, resolveDurability, resolveRetry } from "./contracts/task.ts";
export type {
  Durability,
  Priority,
  ResolvedDurability,
  RetryPolicy,
  TaskState,
} from "./contracts/task.ts";
export { decodeCopy, decodePayload, decodeRecorded, encodePayload, lasting } from "./wire/codec.ts";
export { asArriving, asRecorded, encodeChecked } from "./wire/recorded.ts";
export type { LiveContext } from "./loop/live-context.ts";
export {
  approvalIn,
  approvalSchema,
  approvalDecisionOn,
  checkCall,
  refusalText,
} from "./loop/approval.ts";
export type {
  ApprovalAnswer,
  ApprovalRequest,
  ApprovalRule,
  ApprovalStatus,
  ApprovalSite,
} from "./loop/approval.ts";
export type { Repeat, RepeatCause } from "./contracts/repeat.ts";
export { asInTask, directEffects } from "./effects/direct-effects.ts";
export { encodeEffectResult } from "./effects/effect-result.ts";
export {
  AwaitedResults,
  type AwaitedResult,
  type RecordPlace,
  type ResultRecords,
} from "./effects/awaited-results.ts";
export type { IdOfSend, SendingNode } from "./effects/running-node.ts";
export { warnOnce, type WarningLog } from "./effects/warn-once.ts";
export type { EnclosingEffect } from "./effects/enclosing-effect.ts";
export { ambiguousName } from "./effects/counted-records.ts";
export { doubtfulEffect, isDoubtful } from "./effects/doubtful-effect.ts";
export { Effects, recordedEffects } from "./effects/effects.ts";
export { EffectLocal } from "./effects/effect-local.ts";
export { KeyedLoop, type KeyedContext } from "./effects/keyed-loop.ts";
export {
  readCall,
  cachingReadKey,
  readKey,
  keyOption,
  type EffectKey,
  type ReadKey,
  inputDigest,
  type EffectOptions,
} from "./effects/effect-key.ts";
export {
  RECORDS,
  agentNames,
  answerName,
  enclosingIds,
  gateName,
  isAwaitedResult,
  isEffectName,
  isListed,
  isSummaryName,
  loopEffectOf,
  loopNames,
  loopRecordOf,
  noteId,
  notedThreads,
  numberedId,
  partSuffix,
  readEffectId,
  readName,
  readPart,
  writeName,
  type LoopEffect,
} from "./effects/record-name.ts";
export type { EffectRecord, Intent, NewEffect, RecordOrigin } from "./effects/record.ts";
export { allowUnhandled, paced } from "./effects/abandoned-branches.ts";
export { afterMicrotasks } from "./effects/result-order.ts";
export { fingerprint, isSameInput } from "./wire/fingerprint.ts";
export { fromTaggedJson, toTaggedJson } from "./json/tagged-json.ts";
export { notSchema } from "./contracts/schema.ts";
export { fillDefaults, passMillisecond, variationOf } from "./contracts/varying-defaults.ts";
export { parseKeeping, withUnknownFields } from "./fields/kept-fields.ts";
export { mapParts, unknownFields, type FieldPath } from "./contracts/schema-fields.ts";
export { JSON_FORM, toJsonSchema } from "./json/json-schema.ts";
export { undeclaredFields } from "./json/json-schema-fields.ts";
export { fieldName, knownToSender, typeWithUnknownFields } from "./fields/stray-fields.ts";
export { longNumberProblem, parseKeepingDigits } from "./json/long-numbers.ts";
export { LongInteger, fitsNumber, fromEventJson, fromJson } from "./json/from-json.ts";
export {
  demandExactJson,
  parseAnswer,
  parseJson,
  parseLongJson,
  tryParseJson,
} from "./json/parse-json.ts";
export { MAX_TEXT_BYTES, longerThanLimit, splitLines } from "./wire/lines.ts";
export { parseJsonBody } from "./http/json-body.ts";
export { Quotas } from "./http/quotas.ts";
export { Refusal, headersOf, statusOf } from "./http/refusal.ts";
export { webhookSignature } from "./http/standard-webhooks.ts";
export { isDeeper, isDeeperJson, tooDeep } from "./json/nesting.ts";
export { isConversation, type Utterance } from "./json/conversation.ts";
export {
  isCloudEvent,
  isCloudEventType,
  parseCloudEvent,
  unwrapCloudEvent,
} from "./json/cloud-event.ts";
export { toJson } from "./json/to-json.ts";
export { awsCronAdvice, cronWarnings, zoneAmbiguity, zoneMisreading } from "./base/calendar.ts";
export { hasZone, parseTime } from "./base/time.ts";
export { Envelope, KINDS, kindName, readFrame } from "./wire/envelope.ts";
export type { EnvelopeFields, Kind } from "./wire/envelope.ts";
export {
  MAX_VALUE_BYTES,
  TAKES_PARTS,
  announce,
  announced,
  demandValueSize,
  readAnnouncement,
} from "./wire/large.ts";
export type { Announcement } from "./wire/large.ts";
export { isKept, numberAt, positionOf, withRestore } from "./wire/restores.ts";
export type { Restore } from "./wire/restores.ts";
export { FrameWriter } from "./wire/frame-writer.ts";
export { canonicalJson, jsonDigest } from "./json/canonical-json.ts";
export { closest, didYouMean } from "./base/closest.ts";
export {
  bothLimits,
  afterPause,
  arrivedAt,
  isTick,
  belowKey,
  cascadeOf,
  extendTrail,
  eventOfCascade,
  isCascadeId,
  isRequestLoop,
  loopOf,
  packLineage,
  plainHops,
  hasCountedCalls,
  readLineage,
} from "./wire/lineage.ts";
export { checkBudget } from "./contracts/budget.ts";
export type { Budget } from "./contracts/budget.ts";
export type { Account, Cascade, Heritage, Limits, Lineage, Loop, Payer } from "./wire/lineage.ts";
export { subjectMatches } from "./wire/subject-matches.ts";
export { RPC_QUEUE, createSubjects, isIsolated, sharedForm } from "./wire/subjects.ts";
export type { Isolation, Subjects } from "./wire/subjects.ts";
export { commandId, escapeKey, isSubject, isToken, token, unescapeKey } from "./base/token.ts";
export { hash32 } from "./base/hash.ts";
export { buildRing } from "./placement/ring.ts";
export type { RingMember } from "./placement/ring.ts";
export { createPlacement, peakEwma } from "./placement/placement.ts";
export type { Placement, PlacementName, PlacementSpec } from "./placement/placement.ts";
export { canaryWeights } from "./shards/canary-weights.ts";
export { canaryTakes, parseShare } from "./placement/canary.ts";
export type { Canary } from "./placement/canary.ts";
export { Nearness } from "./placement/nearness.ts";
export type { Locality, Located } from "./placement/nearness.ts";
export { DEFAULT_PARTITIONS, partitionOf } from "./placement/partition.ts";
export { createAssigner } from "./shards/assignment.ts";
export { ShardMachine } from "./shards/machine.ts";
export { KeyFaults } from "./shards/key-faults.ts";
export type { CommandPlace } from "./shards/key-faults.ts";
export { Standing, standingWeight } from "./shards/standing.ts";
export { shardConfig } from "./shards/config.ts";
export type { ShardConfig } from "./shards/config.ts";
export type { SeenLease, ShardEffect, ShardInput } from "./shards/protocol.ts";
export { holderOf, recordAfter } from "./shards/lease.ts";
export type { LeaseEffect, ShardLease, WriteOutcome } from "./shards/lease.ts";
export {
  DEFAULT_BACKOFF,
  backoffMs,
  isTransient,
  mayRetry,
  mayTryElsewhere,
} from "./resilience/retry.ts";
export { MAX_PUSHBACK_MS, pushbackOf } from "./resilience/pushback.ts";
export { STORAGE_FULL, STREAM_FULL, asResultOf } from "./failures/shortage.ts";
export {
  concludeAttempt,
  countPause,
  decideAttempt,
  logAttempt,
} from "./failures/attempt-outcome.ts";
export { watchId } from "./effects/used-ids.ts";
export { asOwnFailure, isInterruption } from "./failures/passed-on.ts";
export { executeAttempt, runAttempt } from "./failures/attempt-sequence.ts";
export type { AttemptedWork, Gate, GateResult, Gates } from "./failures/attempt-sequence.ts";
export type {
  AttemptFailure,
  AttemptObserver,
  WorkOutcome,
  RunningAttempt,
  WorkFacts,
  WorkStorage,
} from "./failures/attempt-outcome.ts";
export { failureFacts, withFacts } from "./outages/failure-facts.ts";
export { isBadRequest, isUnclear, outageOf } from "./outages/outage.ts";
export type { ResolvedRetry } from "./resilience/retry.ts";
export { WAIT_DETAILS, reasonAfter, waitReasonOf } from "./failures/classify.ts";
export type { WaitReason } from "./failures/failure.ts";
export type { PastFailure } from "./failures/history.ts";
export { patienceOf, type Caller, type Patience } from "./failures/patience.ts";
export { inheritUnsafeCall, unsafeCallOf } from "./failures/unsafe-call.ts";
export { endsAllWork, keptOf, nextAttempt } from "./failures/next-attempt.ts";
export { giveTurn, keeperOf, turnKeepers } from "./failures/turns.ts";
export type { ServiceTurn, TurnKeeper } from "./failures/turns.ts";
export type { NextAttempt } from "./failures/next-attempt.ts";
export { waitAfter, type Wait, type WaitingReason } from "./failures/wait.ts";
export { BatchQueue } from "./resilience/batch-queue.ts";
export { retrying } from "./resilience/retrying.ts";
export type { AttemptOutcome, Backoff } from "./resilience/retry.ts";
export { resetMs, retryAfterMs } from "./outages/retry-after.ts";
export type { ResponseHeaders } from "./outages/retry-after.ts";
export { CIRCUIT, Circuit } from "./resilience/circuit.ts";
export type { CircuitRules } from "./resilience/circuit.ts";
export { conductOf, hostFaultMs } from "./resilience/fault.ts";
export { Leeway } from "./resilience/leeway.ts";
export { ChunkSequence, CreditWindow } from "./wire/credit.ts";
export type { VotingRule } from "./decisions/count.ts";
export type { ClosedDecision, DecisionRecord, DecisionVote } from "./decisions/decision.ts";
export type { DecideOptions, Decider, Voter, VoterContext } from "./decisions/options.ts";
export type { DecisionCheck } from "./decisions/proof.ts";
export { BallotPaper, type DecisionProof } from "./decisions/records.ts";
export { rankedVoteWinner } from "./decisions/ranked-vote.ts";
export { assertCommit } from "./workspace/commit-check.ts";
export { CommitAnswer, Workspaces } from "./workspace/contract.ts";
export {
  clashesOf,
  conflictAt,
  deciderOf,
  decideCommit,
  rebasedRequest,
  renewConflict,
  resolveConflict,
  staleOf,
} from "./workspace/machine.ts";
export type { Evidence, Stale, Verdict } from "./workspace/machine.ts";
export { MAX_PATHS, STRATEGIES } from "./workspace/model.ts";
export type {
  Ballot,
  Clash,
  CommitNote,
  CommitRequest,
  Committed,
  ConflictDetected,
  ConflictResolved,
  Decision,
  FileState,
  OpenConflict,
  Read,
  Side,
  Strategy,
  StrategyName,
  StrategyRule,
  WorkspaceState,
  Write,
} from "./workspace/model.ts";
export {
  CHECKOUT_FOLDER,
  directoriesOf,
  foldPath,
  matchesGlob,
  normalizePath,
} from "./workspace/path.ts";
export { withoutSecrets } from "./base/secrets.ts";
export { withoutControls } from "./base/controls.ts";
export { errorFields } from "./base/error-fields.ts";
export { assertStrategy } from "./workspace/strategy.ts";
export { filesOf, findFile } from "./workspace/tree.ts";
export { MAX_PART_BYTES } from "./contracts/checkpointer.ts";
export type {
  Checkpointer,
  OwnedThread,
  ReadRange,
  StoredRecord,
  StoredSnapshot,
  StoredThread,
  ThreadState,
} from "./contracts/checkpointer.ts";
export { ByteCache, bytesInMemory } from "./resilience/byte-cache.ts";
export { memoryBudget, type Room } from "./resilience/memory-budget.ts";
export { MAX_DEATHS, type Permit, type StoredWork } from "./resilience/deaths.ts";
export type { AgentCaller } from "./contracts/agent-caller.ts";
export type { EffectGrace, ThreadHandover } from "./contracts/thread-handover.ts";
export type {
  ThreadCall,
  ThreadClassifier,
  ThreadTerms,
  ThreadHost,
  ThreadIndexing,
  ThreadKeeper,
} from "./contracts/thread-keeper.ts";
export { newTicket } from "./contracts/delayed-commands.ts";
export type { DelayedCommand, DelayedCommands } from "./contracts/delayed-commands.ts";
export {
  inAwaitedTool,
  keepWaiting,
  renewalMs,
  renewTimeouts,
  silence,
} from "./base/ambient/silence.ts";
export { WorkEnd, type WorkExecution } from "./resilience/work-end.ts";
export { WorkTimeout } from "./resilience/work-timeout.ts";
export type { ChainPlace, ModelBudgets } from "./base/ambient/inheritance.ts";
export { ON_WAIT, handlerOnWait, type OnWait } from "./base/ambient/on-wait.ts";
export {
  DEFAULT_TENANT,
  NO_WORK,
  RESERVED_TENANT,
  Work,
  currentWork,
  forTenant,
  namedTenant,
  waitingFor,
} from "./base/ambient/work.ts";
export {
  followers,
  type RunChild,
  type RunningRun,
  type RunningSpan,
  type RunningStep,
  type Step,
  type UnrepeatableJob,
} from "./base/ambient/work-parts.ts";
export { cancelChild, cancelChildrenOver } from "./resilience/cancel-children.ts";
export {
  StoredRequest,
  callLimitsOf,
  lineageOf,
  modelBudgetsOf,
  outsideCallLimits,
  withinCallLimits,
  withinRequest,
} from "./scope/stored-request.ts";
export {
  FREE_HOPS,
  Scope,
  UNDECIDED,
  type Handled,
  type Renewal,
  type ScopeTerms,
} from "./scope/scope.ts";
export type {
  Ledger,
  PersonWait,
  RunningTask,
  StoredExecution,
  WaitEnd,
} from "./scope/stored-execution.ts";
export {
  isSecret,
  type Cipher,
  type Comparison,
  type FollowUp,
  type KeptSend,
  type Once,
  type Send,
  type SendOrigin,
  type SendPlace,
} from "./scope/follow-up.ts";
export { omissible, type Omissible } from "./base/omissible.ts";
export { unlimitedFetch } from "./base/unlimited-fetch.ts";
export {
  inSpan,
  beginSpan,
  isSampled,
  outgoingTrace,
  sampledTrace,
  traceIdOf,
  traceOrigin,
  tracers,
  type OpenSpan,
  type SpanAttributes,
  type SpanStart,
} from "./base/ambient/tracing.ts";
export { rejectAtCaller } from "./base/caller-stack.ts";
export { checkAuditEvent, timedEvent } from "./contracts/audit-event.ts";
export type { AuditEvent, TimedEvent } from "./contracts/audit-event.ts";
export {
  GRAPH_PREFIX,
  LANGGRAPH_PREFIX,
  GRAPH_STREAMS,
  OBSERVED_BUCKETS,
  SCHEDULES_OF,
  MODEL_BUCKETS,
  RIGHTS,
  lineOf,
  subscriptionRecords,
} from "./roles/grant.ts";
export type { Grant, Operation, Right } from "./roles/grant.ts";
export { assertKnownKeys } from "./base/known-keys.ts";
export { only, type Only, type TopicPart } from "./roles/resource.ts";
export { ADMIN, demandRole, isRole, role, type Role, type RoleSpec } from "./roles/role.ts";
export { teamLinksOf } from "./roles/team-links.ts";
export { teamGrants, withTeamRights } from "./roles/team-rights.ts";
export { lackOfRight, needing, withRight } from "./roles/refusal.ts";
export { BUDGET_SUBKEY, ONLY_SPENDS, budgetKeys } from "./roles/budgets.ts";
export { capabilitiesOf, protectionsOf, scopesOf } from "./roles/scopes.ts";
export { PROTECTIONS, stronger, type Protected, type Protection } from "./contracts/protection.ts";
export { TrustAuthority, type TrustSettings } from "./trust/authority.ts";
export { type Principal } from "./trust/certificate.ts";
export {
  Channels,
  SCHEDULE_BUCKET,
  TRUST_BUCKET,
  replyScope,
  scopedReply,
  type Channel,
} from "./trust/channel.ts";
export { ruleOf, type KeyDirectory } from "./trust/directory.ts";
export { Identity } from "./trust/identity.ts";
export { Rejection, type RejectionReason } from "./trust/rejection.ts";
export { ReplayWindow } from "./trust/duplicates.ts";
export { FIRST_STORED, firstStoredAt, firstStoredHeader, mayVouch } from "./trust/restored.ts";
export { keyScopeOf } from "./trust/scope.ts";
export { SEAL_BYTES } from "./trust/seal.ts";
export { Sealer } from "./trust/sealer.ts";
export { Verifier } from "./trust/verifier.ts";
export {
  copyFrame,
  demandUnsealed,
  isSealed,
  refusedBytes,
  principalNameOf,
} from "./wire/sealed.ts";
export { AuditChain } from "./audit/batch.ts";
export { proofCheckOf } from "./audit/proof-check.ts";
export type { AuditBatch, AuditSigner, ProofCheck } from "./audit/batch.ts";
export { auditEntriesOf } from "./audit/record.ts";
export type { AuditEntry, AuditProblem, AuditRecord } from "./audit/record.ts";
export { readAuditCheckpoint, signAuditCheckpoint, signAuditCut } from "./audit/checkpoint.ts";
export type { AuditCheckpoint } from "./audit/checkpoint.ts";
export { AuditVerification } from "./audit/verification.ts";
export type { AuditReport } from "./audit/verification.ts";
export { auditArchive, verifyAuditArchive } from "./audit/archive.ts";
export { stateMachine, type StateMachine } from "./contracts/state-machine.ts";
export { forgettableOf, keyBucket, type Forgettable } from "./contracts/forgettable.ts";
export { allowedUntil } from "./trust/directory.ts";
export { validate } from "./contracts/validate.ts";
export { withCalls, withResults } from "./loop/changed.ts";
export { changingParts, isSegment, joinParts, markSegments } from "./loop/segments.ts";
export { oncePerSegment, partsOf, sameSegment, summingMessages } from "./loop/segments.ts";
export { attachmentsOf, messageTokens, type Summary } from "./loop/message.ts";
export { attachmentIn, checkAttachments, describeAttachment, textIn } from "./media/attachment.ts";
export { textProblem } from "./media/attachment.ts";
export { decodeText, plainLines, textDecoder } from "./media/decode-text.ts";
export { attachmentBytes, withAttachmentLines, type Attachment } from "./media/attachment.ts";
export { attachmentTokens, extentOf, tokensOfAll } from "./media/attachment-tokens.ts";
export { referenceOf, type FileReference } from "./media/file-reference.ts";
export { withoutFiles } from "./media/without-files.ts";
export { sniffedType } from "./media/signatures.ts";
export { forModel, quotedOutput } from "./media/tool-output.ts";
export { Prompter, checkPromptOptions } from "./loop/prompter.ts";
export type { LoopMemory, MemoryUse, PromptOptions } from "./loop/prompter.ts";
export type { SummaryOptions } from "./loop/summarizer.ts";
export { runToolLoop, type LoopRecords } from "./loop/recorded-loop.ts";
export {
  allCalls,
  callDigest,
  isPostponement,
  toolPostponement,
  type Postponable,
} from "./loop/tool-wait.ts";
export { runSteps, type LoopSteps, type PlannedCall } from "./loop/tool-loop.ts";
export { cutBytes, outputText, resultGap } from "./loop/result-cutter.ts";
export { withTimeout } from "./resilience/with-timeout.ts";
export { checkRunnable, checkTools } from "./loop/tool-call.ts";
export type { LoopCall } from "./loop/tool-call.ts";
export { toolBan } from "./loop/tool-ban.ts";
export { CallIds } from "./loop/call-ids.ts";
export { summaryText, withOpening } from "./loop/summarizer.ts";
export type { Summarise, SummaryFailure } from "./loop/summarizer.ts";
export type { PromptMessage } from "./loop/message.ts";
export type { AnsweredCall, CallOutcome, LoopTool } from "./loop/tool-call.ts";
export { errorText, outputJson } from "./loop/tool-errors.ts";
export { callTool, outcomeOfResult, type ToolLimits } from "./loop/tool-call.ts";
export {
  isHandoffLock,
  personGroup,
  personOfThread,
  handoffLockThread,
} from "./conversations/address.ts";
export type { FeedbackEntry, Rating, TitleEntry } from "./conversations/details.ts";
export type { TurnDefinition } from "./conversations/definition.ts";
export { isAssistantContract } from "./conversations/contract.ts";
export { conversationAt, conversationGroup, conversationThread } from "./conversations/address.ts";
export type { ConversationAddress, ConversationOwner } from "./conversations/address.ts";
export { ASSISTANT_PREFIX, assistantContract, assistantOf } from "./conversations/contract.ts";
// oxfmt-ignore
export type {
  AnswerEntry, ConversationCall, DeletedEntry, MessageContext, MessageEntry, OpenQuestion,
  QuestionEntry, RegenerateEntry, ReplyEntry, SteerEntry, ToolResultEntry, TurnCost, TurnEndEntry,
  ReportEntry, TurnStartEntry, TurnStatus, WhileBusy, WithdrawalEntry,
  RewindEntry,
  HeldText, LeftOut, SettledQuestion,
} from "./conversations/entry.ts";
export type { ConversationEntry, VisibleEntry } from "./conversations/log-record.ts";
export type {
  AskingAssistant,
  HandoffEntry,
  NextSpeaker,
  SharedBudget,
} from "./conversations/team.ts";
export type { TurnRequest } from "./conversations/request.ts";
export { assistantOfJobs, jobAgent, jobContracts } from "./conversations/job.ts";
export type { Job, JobEntry, JobWork, RemoteWork } from "./conversations/job.ts";
export { PartList } from "./conversations/parts.ts";
export type { NativeReply } from "./base/native-reply.ts";
export type { PartPiece, ReplyPart, SourcePart, ToolLabels } from "./conversations/parts.ts";
export type { DataPart, WrittenPart } from "./conversations/written-part.ts";
export {
  STORES_LETTERS,
  failedWorkAgent,
  isFailedWorkAgent,
  failedWorkRecords,
  type WorkKind,
} from "./roles/failed-work.ts";
