import { randomUUID } from "node:crypto";
import {
  MeshError,
  type Attachment,
  type CallIds,
  type HeldText,
  type MessageEntry,
  type ReplyEntry,
} from "@plexus/core";
import { roomForFiles } from "../files/room.ts";
import type { Judgement } from "../log/protocol/commands.ts";
import { MAX_QUESTIONS } from "../log/state.ts";
import {
  ADMISSION,
  DRAFT,
  admissionEffect,
  admittedText,
  draftEffect,
  noticeEffect,
  recordOf,
} from "../log/transcript.ts";
import { keepOutput, objectIn } from "./output.ts";
import { onlyChecked } from "./reply-parts.ts";
import type { TurnSetting } from "./context/setting.ts";
import { FREE } from "./turn-end.ts";
import { hasChecks, judge } from "./context/verdict.ts";
import { withGates } from "./tools/call-gates.ts";

const HELD = "A person has to look at this first. The answer will follow here.";
const REFUSED = "This was not approved, so it cannot be answered.";

/** Decides which of a turn's inputs the model may read, and notifies the user of the rest. Returns false if nothing is left to answer. */
export async function admitInputs(setting: TurnSetting): Promise<boolean> {
  const inputs = setting.turn.inputs.filter(
    ({ type }) => type !== "carried" && type !== "regenerate",
  );
  let isLeft = inputs.length === 0;
  for (const input of inputs) {
    if (input.type === "answer" && input.question.held && !input.approved) {
      await notify(setting, input.id, input.reason ?? REFUSED, "blocked");
    } else if (input.type !== "message" || (await admitMessage(setting, input))) isLeft = true;
  }
  return isLeft;
}

/** Checks a message that would steer the turn. A message that does not pass waits for its own turn, which tells the user why. */
export async function admitSteering(setting: TurnSetting, message: MessageEntry): Promise<void> {
  await judgeMessage(setting, message).catch((error: unknown) => {
    if (setting.effects.isOver) throw error;
  });
}

/** Whether the model may read this message in this turn. */
export function isAdmitted(setting: TurnSetting, message: MessageEntry): boolean {
  const guarded = message.guarded ?? hasChecks(setting, "before");
  return admittedText({ ...message, ...(guarded && { guarded }) }, setting.turn) !== undefined;
}

/** Whether replies are withheld from readers until they are complete and validated. */
export function holdsReplies(setting: TurnSetting): boolean {
  return setting.form !== undefined || hasChecks(setting, "after");
}

/** The reply that a person has just approved. It is the first step of this turn. */
export function releasedReply({ turn }: Pick<TurnSetting, "turn">): ReplyEntry | undefined {
  const [input] = turn.inputs;
  const held = input?.type === "answer" && input.approved ? input.question.held : undefined;
  return held && "reply" in held ? { ...held.reply, turn: turn.id, ms: 0, ...FREE } : undefined;
}

/** Records the model's reply as a hidden note, runs the `after` checks, and records the checked reply under `name`. */
export async function checkedReply(
  setting: TurnSetting,
  name: string,
  ask: (key: string) => Promise<ReplyEntry>,
  ids: CallIds,
): Promise<ReplyEntry> {
  const { effects } = setting;
  const { value: draft } = await effects.record(draftEffect(name), async (key) => {
    const value = await ask(key);
    const { inputTokens, outputTokens, costUsd, unpriced } = value;
    const cost = { inputTokens, outputTokens, costUsd, ...(unpriced && { unpriced }) };
    return { ...DRAFT.of(value), cost };
  });
  const subject = { text: draft.text, toolCalls: draft.toolCalls };
  objectIn(setting, draft);
  const judgement = await judge(setting, { stage: "after", subject }, name);
  const isUnchecked = !hasChecks(setting, "after") && judgement.text === draft.text;
  const reply = isUnchecked ? draft : onlyChecked(draft, judgement.text);
  if (judgement.block === undefined) objectIn(setting, reply);
  const instead = await withhold(setting, judgement, name, { reply });
  if (instead === undefined) return publishReply(setting, name, reply, ids);
  const { parts: _, native: __, ...plain } = draft;
  return effects.record(name, () => ({ ...plain, ...instead, toolCalls: [] }));
}

/** Records a reply that was withheld, which makes it visible to readers and to the tool loop. */
export async function publishReply(
  setting: TurnSetting,
  name: string,
  reply: ReplyEntry,
  ids: CallIds,
): Promise<ReplyEntry> {
  if (!recordOf(setting.turn, name)) await keepOutput(setting, reply);
  return setting.effects.record(name, () => ({
    ...withGates(setting, reply),
    toolCalls: reply.toolCalls.map((call) => ({ ...call, id: ids.claim(call.id) })),
  }));
}

async function admitMessage(given: TurnSetting, input: MessageEntry): Promise<boolean> {
  // A message that a hand-off has carried over has passed the home's checks earlier in this turn.
  const setting = given.turn.earlier.length > 0 ? { ...given, homeChecks: undefined } : given;
  const { name } = setting.assistant;
  const files = input.guarded || hasChecks(setting, "before") ? input.attachments : undefined;
  using _ =
    files &&
    (await roomForFiles(
      setting.effects,
      [{ role: "user", text: "", attachments: files }],
      `checks ${name}`,
    ));
  const message = files ? await forChecks(setting, input, files) : input;
  const judgement = await judgeMessage(setting, message);
  const { id, attachments } = message;
  const held = { message: { text: judgement.text, ...(attachments && { attachments }) } };
  const instead = await withhold(setting, judgement, `message.${id}`, held);
  if (instead) await notify(setting, id, instead.text, instead.finishReason);
  return instead === undefined;
}

/** Loads the bytes of a message's files, because checks get the files with their data and a question stores them that way. */
async function forChecks(
  setting: TurnSetting,
  message: MessageEntry,
  attachments: readonly Attachment[],
): Promise<MessageEntry> {
  const { text } = message;
  const [read] = await setting.withFiles([{ role: "user", text, attachments }]);
  return { ...message, attachments: (read as Pick<MessageEntry, "attachments">).attachments! };
}

async function judgeMessage(setting: TurnSetting, message: MessageEntry): Promise<Judgement> {
  const { id, text, attachments = [], guarded } = message;
  if (!guarded && !hasChecks(setting, "before")) return { text };
  const subject = { text, attachments };
  const judgement = await judge(setting, { stage: "before", subject }, `message.${id}`);
  const passes = judgement.block === undefined && judgement.ask === undefined;
  const value = passes ? judgement.text : null;
  // Without this flag, `readHostState` withholds a file that the last snapshot marks as unchecked.
  const mark = attachments.length > 0 && { sawFiles: true };
  await setting.effects.record(admissionEffect(id), () => ({ ...ADMISSION.of(value), ...mark }));
  return judgement;
}

/** Applies a verdict, asking staff if needed. Returns the text that the user reads in place of an answer, or undefined on a pass. */
async function withhold(
  { effects, state, turn }: TurnSetting,
  { text, block, ask: reason, say = HELD }: Judgement,
  name: string,
  held: HeldText,
): Promise<Pick<ReplyEntry, "text" | "finishReason"> | undefined> {
  if (block !== undefined) return { text: block, finishReason: "blocked" };
  if (reason === undefined) return undefined;
  await effects.record(`question.${name}`, () => {
    if (state.questions.length >= MAX_QUESTIONS) {
      throw new MeshError("OVERLOADED", `${MAX_QUESTIONS} questions wait for a person already.`);
    }
    const id = randomUUID();
    const calls = "reply" in held ? held.reply.toolCalls : [];
    const toolCalls = calls.map((one) => ({ name: one.name, input: one.input }));
    const input = { text, reason, ...(calls.length > 0 && { toolCalls }) };
    const call = { id, name: "check", input };
    return { type: "question", turn: turn.id, id, call, answerer: "staff", held };
  });
  return { text: say, finishReason: "held" };
}

async function notify(
  { effects, turn }: TurnSetting,
  input: string,
  text: string,
  finishReason: string,
): Promise<void> {
  const reply = { turn: turn.id, text, toolCalls: [], model: "", finishReason, ms: 0, ...FREE };
  await effects.record(noticeEffect(input), () => ({ type: "reply", ...reply }));
}
