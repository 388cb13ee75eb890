import { echoes } from "../base/echo.ts";
import { Failure } from "../base/failure.ts";
import type { ModelRequest } from "../base/model.ts";
import type { DeploymentSpec } from "../providers/families/deployment-spec.ts";
import { wireOf } from "../providers/families/table.ts";

/** Output tokens for which a budget and a rate limit must have room, if a call sets no `maxTokens`. */
export const LEAST_OUTPUT = 4_096;

/** Output limits of models, in tokens. The first match applies. If a model rejects its limit, the limit is lowered. */
const LIMITS: readonly (readonly [RegExp, number])[] = [
  [/claude-3-(?:haiku|opus|sonnet)|gpt-3\.5|gpt-4(?:-|$)/, 4_096],
  [/claude-3-5|gemini-(?:1|2\.0)/, 8_192],
  [/claude-opus-4(?:-[01]\b|-\d{8}|@|$)/, 32_000],
  [/claude-(?:3-7|\w+-4(?:-5\b|-0\b|-\d{8}|@|$))|deepseek-/, 64_000],
  [/gpt-4o|gpt-\d[^/]*-chat/, 16_384],
  [/claude-|gpt-[5-9]/, 128_000],
  [/(?:^|[/:])o\d/, 100_000],
  [/gemini-/, 65_536],
];
const UNKNOWN = 32_768;

/** Models that need an explicit limit: without one they answer far below their maximum, or think for a share of the limit. */
const TO_BE_TOLD = /claude-|deepseek-|gemini-2\.5/;

const NAMES_LIMIT =
  /max[_ ]?(?:completion|output|new)?[_ ]?tokens|maximum tokens you requested|in the (?:completion|output)/i;
const TOO_LARGE =
  /too (?:large|big|high)|at most|maximum|less than or equal|exceed|range|\d > \d|<=/i;
const CONTEXT =
  /context(?: length| limit| window| size)?(?: is(?: only)?| of)? \(?(\d+)|\+ \d+ > (\d+)/i;
const PROMPT =
  /(?<!\d)(\d+) (?:in the messages|input tokens|of text input)|(?<!\d)(\d+) \+ \d+ > /i;
/** The fewest output tokens for a useful answer. With less room in the context, the prompt is too long. */
const USEFUL = 256;

/** The output limit that a deployment requests when the call sets none: the most that its model allows. */
export class OutputLimit {
  #tokens: number;
  #told: boolean;
  readonly #tpm: number;

  constructor(spec: DeploymentSpec) {
    const { model, tpm } = spec;
    this.#tokens = LIMITS.find(([models]) => models.test(model))?.[1] ?? UNKNOWN;
    this.#told = wireOf(spec) === "anthropic" || TO_BE_TOLD.test(model);
    this.#tpm = tpm || Infinity;
  }

  /** True if a request should state the limit even when no budget needs one. Otherwise the provider's default is best. */
  get told(): boolean {
    return this.#told;
  }

  /** The longest answer to a request that states no limit. */
  get ofModel(): number {
    return this.#tokens;
  }

  /** The limit for one of `calls` concurrent calls. Providers count a stated limit against their tokens per minute. */
  tokens(calls: number): number {
    const share = Math.max(LEAST_OUTPUT, Math.floor(this.#tpm / 4 / Math.max(1, calls)));
    return Math.min(this.#tokens, share);
  }

  /**
   * Returns the request with a lower limit, if the provider rejected the limit as too high for the model, its context or the account.
   * Undefined if the failure has another cause. A rejected request costs nothing.
   */
  lowered(request: ModelRequest, error: unknown): ModelRequest | undefined {
    if (!(error instanceof Failure) || ![400, 402, 413, 422].includes(error.status ?? 0))
      return undefined;
    const { message, kind } = error;
    const sent = request.maxTokens;
    const numbers = (message.match(/(?<![\w-])\d+(?![\w-])/g) ?? []).map(Number);
    const named = NAMES_LIMIT.test(message);
    // The provider requires a limit, or has assumed one that the account cannot pay for.
    if (sent === undefined) {
      if (!named || kind === "tooLong") return undefined;
      return { ...request, maxTokens: LEAST_OUTPUT };
    }
    const counted = sent > LEAST_OUTPUT && numbers.some((one) => one >= sent && one < 2 * sent);
    if (!named && !counted) return undefined;
    const room = numberIn(CONTEXT, message) - numberIn(PROMPT, message);
    if (room < sent) return room < USEFUL ? undefined : { ...request, maxTokens: room };
    const ofModel =
      named &&
      TOO_LARGE.test(message) &&
      kind !== "tooLong" &&
      error.status !== 402 &&
      !/context/i.test(message);
    const allowed = Math.max(...numbers.filter((one) => one >= 1_024 && one < sent));
    // An exclusive bound such as "[1, 8193)" allows one token less.
    const most =
      message.includes(`${allowed})`) || /exclusive/.test(message) ? allowed - 1 : allowed;
    if (ofModel && most > 0) {
      if (!echoes(message, request)) this.#tokens = most;
      return { ...request, maxTokens: most };
    }
    if (sent <= LEAST_OUTPUT) return undefined;
    return { ...request, maxTokens: Math.max(LEAST_OUTPUT, Math.floor(sent / 2)) };
  }
}

/** The number that the pattern captures, or NaN if the pattern does not match. */
function numberIn(pattern: RegExp, text: string): number {
  const [, first, second] = pattern.exec(text) ?? [];
  return Number(first ?? second);
}
