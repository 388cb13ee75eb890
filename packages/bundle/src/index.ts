// Contracts, `connect()`, errors and roles: what every program of a mesh needs.
export type { PrunedPlace, PruneOptions, PruneReport, Retention } from "@plexus/mesh";
export {
  checkRole,
  connect,
  Mesh,
  permissionsOf,
  permissionTable,
  provision,
  shutdownSignal,
  verifyAuditExport,
  verifyDecision,
} from "@plexus/mesh";
// oxfmt-ignore
export {
  ADMIN, agent, BallotPaper, decodePayload, describeAgent, describeEntity, encodePayload, entity,
  Envelope, ERROR_CODES, escapeKey, FrameWriter, fromWireError, isMeshError, journal, MeshError,
  onAbort, only, partitionOf, raceSignal, readFrame, role, state, toMeshError, toMs, topic,
  deadLetterTopic,
} from "@plexus/core";
export { sleep } from "./sleep.ts";
// oxfmt-ignore
export type {
  AccessOptions, Activity, AgentFigures, AnswerOptions, Appended, AppendOf, AppendOptions,
  ArchiveSummary, AskOptions, AuditOptions, Authenticator, Balance, BrokerCredentials, Bucket,
  BucketOptions, Budget, BulkAction, BulkOutcome, BulkTarget, Call, CallOptions, CanaryOptions,
  CanaryStatus, CheckRoleOptions, Client, ClientOptions, CommandCall, CommandOptions, Compacted,
  CompactOptions, ConnectOptions, Context, Credentials, DeadEvent, DeadLetter, DeadLetterReport,
  DeadLetters, Election, ElectOptions, EmitOptions, EntityClient, EntityContext, EntityEvent,
  EntityHandler, EntityHandlers, EntityHistory, EntityHostOptions, EntityState, Entry, EventContext,
  EventHandler, EventId, Expected, FailedAttempt, FiguresOptions, FileOption, FindDecisionOptions,
  Firing, FollowOptions, ForgetOptions, ForgetPlace, ForgetReport, FoundTask, FoundTasks, From,
  GraphSchedule, Halt, HaltOptions, HaltSubject, HandledEvent, Handler, Handlers, Hosted,
  HostOptions, HttpOptions, InstanceFigures, InstanceInfo, InstanceLoad, InstanceReport,
  IsolateOptions, IssuedToken, IssueTokenOptions, JournalCatalog, JournalClient, JournalEvent,
  JournalInfo, JournalSubscription, LaneLoad, LargeValue, LargeValues, Leader, Leadership, Lease,
  LeaseOptions, ListDecisionsOptions, ListenerContext, ListOptions, ListTasksOptions, Lock,
  LockInfo, LockOptions, LockWaiter, Logger, LogLine, LogSource, MembershipChange, MeshAgents,
  MeshAudit, MeshCanaries, MeshDecisions, MeshEntities, MeshFigures, MeshQuestions, MeshQueues,
  MeshSchedules, MeshStream, MeshTasks, MeshTokens, MeshTopics, MeshTraces, Meter, MinuteFigures,
  Moved, NamedEventContext, NamedEventHandler, NamedSubscribeOptions, Needs, NewEvent, PairFigures,
  Permission, PermissionScope, Place, Position, Projection, ProjectionProgress, ProjectionSpec,
  ProvisionOptions, PublishOptions, PutOptions, Question, QuestionAnswer, QuestionFilter,
  QuestionList, QuestionRule, Queue, ReadAuditOptions, ReadOptions, ReadStateOptions,
  RecordedEffect, RecordedEntityEvent, ReplayOptions, RightCheck, RoleCheck, RolePermissions,
  RoleScope, Schedule, ScheduleTimes, SendOptions, SentCommandHandle, ShardInfo, SharedState,
  SkipCount, SkipSelection, SpanOptions, SpanRecord, StateChange, StateEntry, StoredEventContext,
  StoredEventHandler, StoredEventValue, StreamOptions, StuckKey, SubmitOptions, SubscribeOptions,
  Subscription, TappedMessage, TaskContext, TaskEvent, TaskFilter, TaskHandle, TaskOptions,
  TaskOrigin, TaskQuery, TaskReport, TaskSchedule, TaskStatus, ThreadStore, ThreadSummary,
  TlsOptions, TokenSession, TopicFigures, TopicInfo, TopicLag, Trace, TraceFilter, TraceOptions,
  TraceSummary, TransferOptions, TransferProgress, VerifyAuditOptions, VersionFigures, VoterWeight,
  WaitForOptions, WaitOptions, Wanted, WeightChange, WorkFigures, WorkKind, WorkspaceOptions,
  WriteStateOptions,
} from "@plexus/mesh";
// oxfmt-ignore
export type {
  Agent, AgentDescription, ApprovalAnswer, ApprovalRequest, AuditCheckpoint, AuditEntry, AuditEvent,
  AuditProblem, AuditReport, Capability, CapabilityDescription, ClosedDecision, Command,
  DeadLetterEvent, DeadLetterTopic, DecideOptions, DecisionCheck, DecisionProof, DecisionRecord,
  DecisionVote, Durability, DurableTopic, Duration, EffectKey, EffectOptions, Entity,
  EnvelopeFields, ErrorCode, EventSchemas, EventSpec, Flow, Folds, Gather, Isolation, Journal, Kind,
  Listener, Listening, MeshErrorOptions, Only, OpenSpan, Operation, PlacementName, PlacementSpec,
  Principal, Priority, Protection, RetryPolicy, Role, RoleSpec, SpanAttributes, SpanStart, State,
  StateSpec, TaskState, Topic, TopicPart, TopicSpec, VersionedEvent, Voter, VoterContext,
  VotingRule, WireError,
} from "@plexus/core";
export type { WaitingReason } from "@plexus/core";
