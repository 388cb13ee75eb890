export {
  assistant,
  type Assistant,
  type AssistantOptions,
  type AssistantSpec,
  type PerTurn,
  type TurnScope,
} from "./assistant.ts";
export type { AssistantBudget, AssistantCheck, AssistantChecks, CheckVerdict } from "./options.ts";
export type { AssistantTitle } from "./options.ts";
export type { ModelSettings } from "./log/definition.ts";
export type { ToolApproval, ToolApprovalStatus } from "./stream-text-options.ts";
export type { ConversationMetadata } from "./log/protocol/detail-inputs.ts";
export type { ConversationDetails, Feedback } from "./client/details.ts";
export type { AssistantShow } from "./log/shown.ts";
export type { AiSdkTool } from "./ai-sdk/definition.ts";
export { UserFacingError, userTextOf } from "./user-facing-error.ts";
export { serve, type ServeOptions, type ServedAssistant } from "./serve.ts";
export type {
  AgentAsTools,
  AssistantAsTool,
  AssistantHandoff,
  AssistantTool,
  AssistantTools,
  ToolClient,
  ToolRecord,
  TurnTools,
} from "./tool-list.ts";
export { Conversation, conversation } from "./client/conversation.ts";
export type {
  AnswerOptions,
  DetailOptions,
  FollowOptions,
  RegenerateOptions,
  SendOptions,
  TurnOptions,
} from "./client/conversation.ts";
export type {
  ConversationEvent,
  EventOf,
  Retraction,
  TextPiece,
  ToolProgress,
} from "./client/events.ts";
export { readActivity, type Activity, type ToolRun } from "./client/activity.ts";
export type { ExportOptions, ForkOptions } from "./client/copies.ts";
export type { MessageFormat } from "./formats/neutral-message.ts";
export type { HistoryOptions, HistoryPage } from "./client/history.ts";
export type { OutputAnswer } from "./client/output-answer.ts";
export type { LiveData } from "./client/events.ts";
export { TurnStream, type TurnResult } from "./client/turn-stream.ts";
export { listConversations } from "./client/list.ts";
export type { ConversationList, ListOptions, ListedConversation } from "./client/list.ts";
export { CONVERSATION_OUTCOMES, listAllConversations } from "./client/list-all.ts";
export type {
  ConversationOverview,
  ConversationOverviews,
  ListAllOptions,
} from "./client/list-all.ts";
export type { TurnEnding } from "./log/details.ts";
export { chatHandler } from "./web/handler.ts";
export type { ChatHandlerOptions, ChatOwner } from "./web/handler-options.ts";
export {
  customerConversation,
  customerConversations,
  learnShown,
} from "./web/customer-conversation.ts";
export { CHAT_ROUTES, type ChatRoute } from "./web/routes.ts";
export type { EventMessage } from "./triggers/message.ts";
export { onTopic, type OnTopicOptions } from "./triggers/topic.ts";
export type { UnverifiedWebhook, WebhookVerifier } from "./triggers/own-verifier.ts";
export { onWebhook, type OnWebhookOptions, type WebhookDelivery } from "./triggers/webhook.ts";
export { parseBody } from "./triggers/body.ts";
export { runVerifier } from "./triggers/own-verifier.ts";
export { Verifier } from "./triggers/signatures.ts";
export { SLACK_ANSWER_MS, challengeIn, isCertificateCheck } from "./triggers/slack.ts";
export { testFileOf, type TestFile } from "./evals/test-file.ts";
export { compareVersions, type VersionComparison } from "./evals/versions.ts";
export type { Job } from "@plexus/core";
export { Candidate, type ModelLender } from "./replay/candidate.ts";
export type { LabelledCall } from "./replay/labels.ts";
export { isChosen, listRecordings, readRecording, recordingOf } from "./replay/recording.ts";
export type { Recording, RecordingFilter } from "./replay/recording.ts";
export { replaySteps } from "./replay/steps.ts";
export type { ReplayStep, StepPlace, StepRequest, UnaskedStep } from "./replay/steps.ts";
export { ModelPool } from "./team/model-pool.ts";
export { withModelOutputs } from "./team/imported-results.ts";
