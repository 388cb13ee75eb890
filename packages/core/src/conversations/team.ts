/** @internal The assistant that sent a message by calling this assistant as a tool. Both conversations have the same user and tenant. */
export interface AskingAssistant {
  /** The assistants that the request has passed through. The last of them sent the message. */
  readonly chain: readonly string[];
  /** The assistants that have passed the request on after a hand-off. */
  readonly speakers?: readonly string[] | undefined;
  /** The labels by which a caller further up can end this work without reading the conversations in between. */
  readonly labels?: readonly string[] | undefined;
  readonly conversation: string;
  readonly turn: string;
  /** Tells the uses of the calling conversation's id apart: the position of its last deletion, if it has had one. */
  readonly generation?: number | undefined;
  /** The calling assistant's budgets in the model layer, which are also charged for the answer. */
  readonly budgets?: readonly SharedBudget[] | undefined;
  /** Present if the message is a job, for which the sender does not wait: how long `chain` may become for further jobs. */
  readonly jobDepth?: number | undefined;
  /** Present if the message is a job: the id under which the jobs of its whole tree are counted, and their limit. */
  readonly tree?: { readonly id: string; readonly total: number } | undefined;
  /** Present if the request has come from a forgettable conversation: the id of its person. */
  readonly about?: string | undefined;
}

/** @internal A budget of one assistant that also covers another assistant. */
export interface SharedBudget {
  readonly name: string;
  readonly usd?: number;
  readonly tokens?: number;
  readonly per?: "day" | "month";
  readonly timeZone?: string;
}

/** @internal The target of a hand-off. `guards` is true if that assistant checks messages before its model reads them. */
export interface NextSpeaker {
  readonly assistant: string;
  readonly guards: boolean;
}

/** Another assistant continues the turn, and answers the later messages. */
export interface HandoffEntry {
  readonly type: "handoff";
  readonly turn: string;
  readonly from: string;
  readonly to: string;
  /** True if `to` is the conversation's original assistant. */
  readonly back?: true;
  /** @internal */
  readonly guards: boolean;
}
