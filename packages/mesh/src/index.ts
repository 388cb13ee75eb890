export type { MeshTraces, SpanOptions } from "./api/traces.ts";
export type { RecordedEffect, TaskOrigin } from "./durable/tasks/search/task-causes.ts";
export { hasTaskKey } from "./durable/tasks/keyed-task.ts";
export type { TraceOptions } from "./observation/traces/policy.ts";
export type { TraceFilter } from "./observation/traces/reader.ts";
export type { LogLine, LogSource } from "./observation/traces/log-lines.ts";
export type { SpanRecord } from "./observation/traces/record.ts";
export type { Trace, TraceSummary } from "./observation/traces/tree.ts";
export { connect, Mesh } from "./mesh.ts";
export type { ConnectOptions } from "./connect-options.ts";
export { announceDevMesh, findDevMesh } from "./dev-mesh.ts";
export type { DevMesh } from "./dev-mesh.ts";
export type { MeshAgents } from "./api/agents.ts";
export type { MeshAudit, ReadAuditOptions, VerifyAuditOptions } from "./api/audit.ts";
export type { AuditOptions } from "./trust/audit/policy.ts";
export type {
  FindDecisionOptions,
  ListDecisionsOptions,
  MeshDecisions,
  VoterWeight,
  WeightChange,
} from "./api/decisions.ts";
export { verifyDecision } from "./trust/decisions/offline.ts";
export { verifyAuditExport } from "./trust/audit/offline.ts";
export type { MeshEntities, RecordedEntityEvent } from "./api/entities.ts";
export type { MeshTasks } from "./api/tasks.ts";
export type { MeshTopics } from "./api/topics.ts";
export type { IssuedToken, IssueTokenOptions, MeshTokens, TokenSession } from "./api/tokens.ts";
export { holdersOf, type Holder } from "./observation/monitor/holders.ts";
export { storageReader } from "./observation/storage/storage.ts";
export type { StorageOutlook } from "./observation/storage/outlook.ts";
export { storedDataOf, type StoredEntry } from "./stored-data.ts";
export { avoidViolations, haltsOf, loopsOf } from "./session-of.ts";
export { hostOf, type HandlerHost } from "./replay/handler-host.ts";
export { keyedId } from "./durable/tasks/keyed-task.ts";
export { onClose } from "./on-close.ts";
export { frontOf, type Front } from "./front.ts";
export { replicaKey } from "./replication/keys.ts";
export { replicate } from "./replication/replicate.ts";
export type * from "./replication/types.ts";
export { openPlainLink, type PlainLink } from "./plain-link.ts";
export { missingScope } from "./trust/tokens/scopes.ts";
export { CONNECTION_VARIABLES } from "./transport/connection/options.ts";
export type {
  AccessOptions,
  Authenticator,
  BrokerCredentials,
  Credentials,
  FileOption,
  TlsOptions,
} from "./transport/connection/options.ts";
export type { Hosted } from "./hosting/hosting.ts";
export type { WaitForOptions } from "./runtime/membership/wait-for.ts";
export { eraseMesh } from "./transport/streams/erase-mesh.ts";
export { DEFAULT_SERVER, parseServers } from "./transport/connection/servers.ts";
export type { ServerOptions } from "./transport/connection/servers.ts";
export { identityInUse } from "./open-link.ts";
export { probeBroker } from "./transport/diagnosis/broker-probe.ts";
export type { BrokerReport, JetStreamReport } from "./transport/diagnosis/broker-probe.ts";
export { permissionTable } from "./transport/permissions/permissions.ts";
export type { Activity, Permission, PermissionScope } from "./transport/permissions/permissions.ts";
export { orphanedBytes } from "./transport/streams/orphans.ts";
export { shortStreams } from "./transport/streams/short-streams.ts";
export type { ShortStream } from "./transport/streams/replicas.ts";
export { errorFinder } from "./base/json-schema-errors.ts";
export { problemFinder } from "./base/json-schema-problem.ts";
export { shutdownSignal } from "./hosting/shutdown-signal.ts";
export type { Call, Client, ClientOptions } from "./messaging/calls/client.ts";
export type { CallOptions } from "./messaging/calls/route.ts";
export { FIGURE_ORDERS, greatestFirst } from "./observation/figures/order.ts";
export type { WorkKind } from "./base/metrics/activity.ts";
export type { FiguresOptions } from "./api/agents.ts";
export type {
  AgentFigures,
  InstanceFigures,
  MeshFigures,
  MinuteFigures,
  PairFigures,
  TopicFigures,
  VersionFigures,
  WorkFigures,
} from "./observation/figures/figures.ts";
export { waitingWork, type WaitingWork } from "./api/waiting-work.ts";
export { continueLoop, pausedLoops } from "./api/paused-loops.ts";
export type { Budget, PausedLoop } from "./runtime/message-chains.ts";
export type { MeshStream, StreamOptions } from "./messaging/calls/stream-call.ts";
export type { Context, TaskContext } from "./runtime/handler-context.ts";
export type { Balance, InstanceLoad, LaneLoad } from "./durable/tasks/search/balance.ts";
export type { SubmitOptions } from "./durable/tasks/submit-options.ts";
export type { Needs } from "./durable/tasks/offer.ts";
export type { Wanted } from "./durable/tasks/offers.ts";
export type { TaskEvent } from "./durable/tasks/events.ts";
export type { TaskHandle, WaitOptions } from "./durable/tasks/handle.ts";
export type { TaskStatus } from "./durable/tasks/status.ts";
export type { TaskOptions } from "./durable/tasks/services.ts";
export type { BulkAction, BulkOutcome, BulkTarget } from "./durable/tasks/search/bulk.ts";
export type { FoundTask } from "./durable/tasks/search/task-digest.ts";
export type { TaskFilter } from "./durable/tasks/search/task-filter.ts";
export type { FoundTasks, TaskQuery } from "./durable/tasks/search/task-index.ts";
export type { RequestStart, RequestStep } from "./durable/causes/request-step.ts";
export type { TaskReport } from "./durable/tasks/search/task-report.ts";
export type { ListTasksOptions } from "./durable/tasks/search/list.ts";
export type { IsolateOptions } from "./durable/tasks/isolation/isolate.ts";
export type { Moved } from "./durable/tasks/isolation/move.ts";
export type { LargeValue, LargeValues } from "./durable/tasks/values/stored-values.ts";
export type { DeadLetters } from "./durable/dead-letters/dead-letters.ts";
export type {
  DeadEvent,
  DeadLetter,
  DeadLetterReport,
} from "./durable/dead-letters/dead-letter.ts";
export type { ListOptions } from "./durable/tasks/list-options.ts";
export type { FailedAttempt } from "./durable/tasks/message.ts";
export type { Handler, Handlers, HostOptions } from "./messaging/calls/host-options.ts";
export { monitorMesh } from "./observation/monitor/monitor.ts";
export type { CanaryOptions, CanaryStatus, MeshCanaries } from "./api/canaries.ts";
export type { MeshQueues, Queue } from "./api/queues.ts";
export type { MeshSchedules } from "./api/schedules.ts";
export type {
  Firing,
  GraphSchedule,
  Schedule,
  ScheduleTimes,
  TaskSchedule,
} from "./durable/schedules/schedule.ts";
export type { HaltOptions, HaltSubject } from "./runtime/halts/requests.ts";
export type { Halt } from "./runtime/halts.ts";
export type { InstanceReport } from "./runtime/membership/instance-report.ts";
export type {
  EventContext,
  EventHandler,
  SubscribeOptions,
  Subscription,
} from "./messaging/topics/subscriber.ts";
export type { PublishOptions } from "./messaging/topics/publisher.ts";
export type {
  NamedSubscribeOptions,
  ReplayOptions,
  StoredEventContext,
  StoredEventHandler,
  NamedEventContext,
  NamedEventHandler,
  StoredEventValue,
} from "./messaging/topics/stored-event.ts";
export type { From } from "./transport/stores/cursor-store.ts";
export type {
  SkipCount,
  SkipSelection,
  StuckKey,
} from "./messaging/topics/subscription-control.ts";
export type { TopicInfo, TopicLag } from "./transport/stores/topic-status.ts";
export type { Bucket, BucketOptions, Entry, PutOptions } from "./data/state/bucket.ts";
export type {
  SharedState,
  StateChange,
  StateEntry,
  WriteStateOptions,
} from "./data/state/shared-state.ts";
export type { ReadStateOptions } from "./data/state/reads.ts";
export type { Meter } from "./base/metrics/meter.ts";
export type { Lease, LeaseOptions } from "./data/leases/lease.ts";
export type { Lock, LockInfo, LockOptions } from "./data/leases/locks.ts";
export type { LockWaiter } from "./data/leases/lock-queue.ts";
export type { Leader } from "./data/leases/record.ts";
export type { ElectOptions, Election, Leadership } from "./data/leases/election.ts";
export type { EntityHostOptions } from "./data/partitions/host-options.ts";
export type { EntityHandler, EntityHandlers } from "./durable/entities/handlers.ts";
export type {
  CommandCall,
  EntityClient,
  SendOptions,
  SentCommandHandle,
} from "./durable/entities/client.ts";
export type { CommandOptions } from "./durable/entities/command-route.ts";
export type { EntityContext } from "./durable/entities/command-context.ts";
export type { ShardInfo } from "./data/partitions/shards.ts";
export { whatStops } from "./runtime/control/stopped-hosts.ts";
export type { InstanceInfo, MembershipChange } from "./runtime/directory.ts";
export type { HttpOptions } from "./hosting/health-server.ts";
export type { TappedMessage } from "./runtime/tap.ts";
export { createLogger, type Logger } from "./base/log.ts";
export type { FollowOptions, JournalClient, ReadOptions } from "./data/journals/client.ts";
export type { AppendOf, AppendOptions, Appended, Expected } from "./data/journals/append.ts";
export type { EventId, JournalEvent, NewEvent } from "./data/journals/record.ts";
export type { JournalSubscription, Position } from "./data/journals/follower.ts";
export type { Place } from "./data/journals/record-reader.ts";
export type { CompactOptions, Compacted } from "./data/journals/compact.ts";
export type { EntityEvent } from "./data/journals/event-source.ts";
export type { Projection, ProjectionProgress, ProjectionSpec } from "./data/journals/projection.ts";
export type { EntityHistory, EntityState } from "./durable/entities/history.ts";
export { checkArchive } from "./data/journals/transfer.ts";
export type {
  JournalCatalog,
  TransferOptions,
  TransferProgress,
} from "./data/journals/transfer.ts";
export type { ArchiveSummary } from "./data/journals/archive.ts";
export type { JournalInfo } from "./transport/stores/journal-store.ts";
export { Workspace, checkoutTree, exportToGit, importTree } from "@plexus/workspace";
export type {
  ExplainedClash,
  SemanticMerge,
  StoredCommit,
  StrategyOption,
  WorkspaceConflict,
  WorkspaceOptions,
  WorkspaceTransaction,
  WorkspaceTree,
} from "@plexus/workspace";
export { modelMerge, workspaceEditor } from "@plexus/workspace";
export type { MergeProof, ModelMergeOptions } from "@plexus/workspace";
export type { ThreadStore } from "./durable/threads/threads.ts";
export type { ListedThread } from "./durable/threads/listing.ts";
export type { ThreadSummary } from "./durable/threads/summary.ts";
export { PartnerRights } from "./trust/roles/partner-rights.ts";
export { checkRole } from "./trust/roles/check-role.ts";
export type { CheckRoleOptions, RightCheck, RoleCheck } from "./trust/roles/check-role.ts";
export {
  permissionsOf,
  type RolePermissions,
  type RoleScope,
} from "./trust/roles/permissions-of.ts";
export { provision, type ProvisionOptions } from "./trust/roles/provision.ts";
export { publishKeyrings } from "./publish-keyrings.ts";
export { checkRetention } from "./retention/policy.ts";
export type { PruneOptions, PruneReport, PrunedPlace, Retention } from "./retention/policy.ts";
export type { ForgetOptions, ForgetPlace, ForgetReport } from "./trust/forgetting/forget.ts";
export type { MeshQuestions } from "./api/questions.ts";
export type {
  AnswerOptions,
  AskOptions,
  Question,
  QuestionAnswer,
  QuestionFilter,
  QuestionList,
  QuestionRule,
} from "./durable/questions/question.ts";
export { choicesOf } from "./durable/questions/choices.ts";
export { localPerson } from "./durable/questions/local-person.ts";
export { acknowledgmentsV2, flowControlV2 } from "./transport/permissions/permissions.ts";
export { eventFromJson } from "./messaging/topics/json-event.ts";
export type { EmitOptions } from "./base/context.ts";
export type { HandledEvent, ListenerContext } from "./messaging/calls/listener-context.ts";
/** @internal */
export type { FailedWork } from "./base/failed-work.ts";
export { checkOpenWork } from "./api/open-work.ts";
export { replayOpenWork, type OpenFinding, type OpenTrial } from "./replay/open-replay.ts";
export { ListenerReplay } from "./replay/listener-replay.ts";
export { recordedExecution, type Action, type Execution } from "./replay/actions.ts";
export { callKey } from "./durable/dead-letters/loop-records.ts";
export type { EffectResult } from "./replay/results.ts";
export type { PastTask } from "./replay/past-tasks.ts";
export { chainPlace } from "./runtime/chains/budget.ts";
export { idOfSend } from "./runtime/send-once.ts";
export type { Cipher } from "@plexus/core";
export { changedSend } from "./runtime/sends/refused-send.ts";
export { SendGroup, type SendEntry } from "./runtime/sends/send-group.ts";
