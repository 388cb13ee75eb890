import { isMeshError, type CallIds, type ReplyEntry, type TurnCost } from "@plexus/core";
import type { Answer, Ask, CallOptions, Charge } from "@plexus/llm";
import { roomForFiles } from "../files/room.ts";
import { requestFields, settingsOf } from "../prompt/model-settings.ts";
import { isUnattended } from "../log/unattended.ts";
import { budgetsOf } from "./budget.ts";
import { askForObject } from "./output.ts";
import { StepIds, draftWriter, partsOfAnswer, withDefinitions } from "./reply-parts.ts";
import type { TurnSetting } from "./context/setting.ts";
import { FREE, costOf, plus } from "./turn-end.ts";
import { withQuotedFiles } from "../log/user-text.ts";

/** Maximum attempts at a streamed reply. The model layer cannot retry after the first piece, but a conversation can retract pieces. */
const MAX_ATTEMPTS = 3;
/** An unattended turn waits longer than this for a provider only in the store, where it delays no person and no drain. */
const UNATTENDED_WAIT = 5_000;

/** How the turn's model calls are made and charged. What its budgets count, its cost counts too. */
export function callOptions(setting: TurnSetting): CallOptions {
  const { assistant, effects, turn } = setting;
  const [{ signal }, budget] = [effects, budgetsOf(setting)];
  const wait = isUnattended(turn) && { wait: UNATTENDED_WAIT };
  return {
    signal,
    budget,
    // The turn's next write fails too if this one does.
    onCharge: (charge) => void effects.charge(costOf(charge)).catch(() => undefined),
    ...wait,
    agent: assistant.name,
    run: turn.id,
    confirm: true,
    cache: false,
  };
}

/** Makes model calls for a record that holds their cost. If they fail or are stopped, charges the turn. */
export async function charged<T>(
  setting: TurnSetting,
  ask: (options: CallOptions) => Promise<T>,
): Promise<T> {
  let cost: TurnCost = FREE;
  const onCharge = (charge: Charge) => void (cost = plus(cost, costOf(charge)));
  try {
    return await ask({ ...callOptions(setting), onCharge });
  } catch (error) {
    await setting.effects.charge(cost);
    throw error;
  }
}

/** A reply, with the descriptions of the tools' files that the model layer has replaced by notes. */
export type ModelStep = ReplyEntry & Pick<Answer, "unshown" | "displaced">;

/** Asks the model for one step, and streams the reply's parts to the readers. */
export async function askForReply(
  setting: TurnSetting,
  request: Ask,
  key: string,
  ids: CallIds,
): Promise<ModelStep> {
  const { models, route, effects } = setting;
  using _ = await roomForFiles(effects, request.messages);
  const began = performance.now();
  const ask = await stepAsk(setting, request);
  const stepIds = new StepIds(ids);
  for (let attempt = 1; ; attempt++) {
    const idempotencyKey = attempt === 1 ? key : `${key}:${attempt}`;
    let said = "";
    const read = async (options: CallOptions): Promise<Answer> => {
      const stream = models.stream(route, ask, { ...options, idempotencyKey });
      let writePiece = draftWriter(setting, stepIds);
      stream.onPiece = (piece) =>
        piece ? writePiece(piece) : void (writePiece = draftWriter(setting, stepIds));
      for await (const piece of stream) {
        said += piece;
        writePiece(piece);
      }
      return stream.answer;
    };
    try {
      const answer = await charged(setting, read);
      const toolCalls = answer.toolCalls.map((call) => ({ ...call, id: stepIds.of(call.id) }));
      return { ...replyOf(setting, [answer], began), toolCalls };
    } catch (error) {
      const brokeOff = said !== "" && isMeshError(error) && error.retryable;
      if (!brokeOff || attempt === MAX_ATTEMPTS || effects.signal.aborted) throw error;
    }
  }
}

/** Asks the model for one step without streaming to the readers. The tool calls keep the ids that the model gave them. */
export async function askForDraft(
  setting: TurnSetting,
  request: Ask,
  key: string,
): Promise<ModelStep> {
  const { models, route, form } = setting;
  using _ = await roomForFiles(setting.effects, request.messages);
  const began = performance.now();
  const ask = await stepAsk(setting, request);
  const answers = await charged(setting, async (options) => {
    const generate = (one: Ask, place = "") =>
      models.generate(route, one, { ...options, idempotencyKey: key + place });
    return form ? askForObject(form, ask, generate) : [await generate(ask)];
  });
  return replyOf(setting, answers, began);
}

/** The reply of a step that `began` at this time: the last of the model's answers, with the cost of all. */
function replyOf(setting: TurnSetting, answers: readonly Answer[], began: number): ModelStep {
  const { text, toolCalls, model, finishReason, unshown, displaced } = answers.at(-1)!;
  const [ms, cost] = [Math.round(performance.now() - began), answers.map(costOf).reduce(plus)];
  return {
    type: "reply",
    turn: setting.turn.id,
    text,
    toolCalls,
    ...partsOfAnswer(setting, answers.at(-1)!),
    model,
    finishReason,
    ms,
    ...cost,
    unshown,
    displaced,
  };
}

/** Builds a step's request. Reasoning is requested only if the assistant shows it, so hidden reasoning reaches no frame or stored part. */
async function stepAsk(setting: TurnSetting, request: Ask): Promise<Ask> {
  const parts = { reasoning: setting.assistant.show?.reasoning === true };
  return { ...askOf(setting, await withBytes(setting, request)), parts };
}

/** A request with the bytes of its files. */
export async function withBytes(setting: TurnSetting, request: Ask): Promise<Ask> {
  if (request.messages === undefined) return request;
  return { ...request, messages: withQuotedFiles(await setting.withFiles(request.messages)) };
}

/** A step's request, with the assistant's settings for its model. */
export function askOf(
  setting: TurnSetting,
  { tools = [], ...request }: Ask,
  purpose: "reply" | "summary" = "reply",
): Ask {
  return {
    ...request,
    ...requestFields(settingsOf(setting.assistant, purpose), setting.turn),
    ...(tools.length > 0 && { tools: withDefinitions(setting, tools) }),
  };
}
