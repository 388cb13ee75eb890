/** The fields of the AI SDK's `UIMessage` that `followChat` reads. */
export interface ShownMessage {
  readonly id: string;
  readonly role: string;
  readonly metadata?: unknown;
}

/** The members of the AI SDK's `Chat` that {@link followChat} uses. */
export interface FollowedChat<Message extends ShownMessage> {
  readonly id: string;
  readonly status: string;
  readonly error: Error | undefined;
  messages: Message[];
  sendMessage(message: NoInfer<Message>): Promise<void>;
  resumeStream(): Promise<void>;
  stop?(): Promise<void>;
  clearError?(): void;
}

/** The fields of a message's part that `followChat` reads. */
export interface Part {
  readonly type: string;
  readonly text?: string;
  readonly filename?: string;
  readonly state?: string;
  readonly approval?: { readonly id: string };
  readonly toolCallId?: string;
  /** False while the server waits for the page to answer the call. */
  readonly providerExecuted?: boolean;
}

/** The argument of a chat's `addToolApprovalResponse`. */
export interface ApprovalResponse {
  readonly id: string;
  readonly approved: boolean;
  readonly reason?: string | undefined;
}

/** The argument of a chat's `addToolOutput`. */
export interface ToolOutput {
  readonly toolCallId: string;
  readonly state?: string;
  readonly output?: unknown;
  readonly errorText?: string;
}

/** The fields of a conversation's event that `followChat` reads. */
export interface FollowedEvent {
  readonly type: string;
  readonly position: string;
  readonly id?: string;
  readonly turn?: string;
  readonly title?: string;
  readonly inputs?: readonly string[];
  readonly regenerates?: string;
  readonly question?: string;
  readonly job?: ShownJob;
}

/** A background job or a reminder, as a customer gets it. The assistant's `show` decides about `input`, `progress`, `cost` and `error`. */
export interface ShownJob {
  /** `job-2.1` is the first job that `job-2` has started. */
  readonly id: string;
  readonly parent?: string;
  readonly kind: "tool" | "capability" | "assistant" | "reminder";
  /** The name of the tool that the model has called. */
  readonly name: string;
  readonly assistant?: string;
  /** The job's status. `waiting` means that a tool call in the job, or in one of its child jobs, waits for approval. */
  readonly status:
    | "scheduled"
    | "queued"
    | "running"
    | "waiting"
    | "completed"
    | "failed"
    | "canceled";
  readonly input?: unknown;
  readonly progress?: unknown;
  /** The job's model cost, including the cost of its child jobs. */
  readonly cost?: {
    readonly inputTokens: number;
    readonly outputTokens: number;
    readonly costUsd: number;
    readonly unpriced?: true;
  };
  readonly error?: string;
  /** When the job was requested, in milliseconds since the epoch like the job's other times. */
  readonly askedAt: number;
  readonly dueAt?: number;
  readonly startedAt?: number;
  readonly endedAt?: number;
  /** Set if the job was canceled or had failed, and its tool has returned a result all the same. */
  readonly finishedAnyway?: true;
}

export function partsOf(message: ShownMessage): readonly Part[] {
  return (message as { parts?: Part[] }).parts ?? [];
}

export function isReading({ status }: { readonly status: string }): boolean {
  return status === "submitted" || status === "streaming";
}

/** Whether a message is complete. A turn's message gets a `status` when the turn ends, and `running` while a later turn continues it. */
export function isWhole({ role, metadata }: ShownMessage): boolean {
  const { status = "running" } = Object(metadata) as { status?: string };
  return role === "user" || status !== "running";
}

/** The id of the latest turn that has written a message of the assistant. */
export function turnOf(message: ShownMessage | undefined): string | undefined {
  return (Object(message?.metadata) as { turn?: string }).turn ?? message?.id;
}

/** The last message of the assistant, if the page has not read it to its end. */
export function unfinishedOf(messages: readonly ShownMessage[]): ShownMessage | undefined {
  const last = messages.findLast(({ role }) => role !== "user");
  return last && !isWhole(last) ? last : undefined;
}

/** The user's messages after the last message of the assistant. */
export function unansweredOf<Message extends ShownMessage>(messages: Message[]): Message[] {
  return messages.slice(messages.findLastIndex(({ role }) => role !== "user") + 1);
}
