import { silence, toTimerMs } from "@plexus/core";
import { longestSilenceMs, type CallTime } from "../base/call-time.ts";
import type { ModelRequest, Usage } from "../base/model.ts";
import type { DeploymentSpec } from "../providers/families/deployment-spec.ts";
import { wireOf } from "../providers/families/table.ts";
import type { SilenceTimeouts } from "../base/silence-watch.ts";

/** Models known to think before they send anything. Other reasoning models are detected from their first answer. */
const THINKING =
  /(?:^|[/:.])(?:o\d|gpt-(?:[5-9]|oss))(?![^/]*-chat)|claude-(?!3-[5hos]|[12])|gemini-(?!1|2\.0)|grok-(?!2)|deepseek-(?!chat)|reason|think|qwq|qwen-?[3-9]|magistral|glm-|kimi-|deep-research/i;

/** Wire formats whose streams send a first event before the model thinks. */
const ACKNOWLEDGING = new Set(["anthropic", "responses"]);

/**
 * Decides how long a deployment may be silent, and how to fetch a non-streamed answer. A non-streamed request is silent until the answer is
 * complete, so a slow model looks like a dead provider. A deployment that has proved slow is therefore asked for a stream.
 */
export class SilencePolicy {
  /** The deployment's timeout, or the default silence timeout. */
  readonly timeoutMs: number;
  readonly #bounded: boolean;
  readonly #acknowledges: boolean;
  #thinks: boolean;
  #slow = false;
  #refusesStreams = false;

  constructor(spec: DeploymentSpec) {
    this.timeoutMs = spec.timeout === undefined ? silence.ms : toTimerMs(spec.timeout);
    this.#bounded = spec.timeout !== undefined;
    this.#acknowledges = ACKNOWLEDGING.has(wireOf(spec));
    this.#thinks = THINKING.test(spec.model);
  }

  /**
   * Whether to fetch a non-streamed answer as a stream. That does not help a slow model if the stream would be silent too.
   * @param isWatched true if a cap has to count the answer as it arrives
   */
  streams(request: ModelRequest, isWatched = false): boolean {
    if (this.#refusesStreams || request.embed) return false;
    if (request.relay) return false; // the relay's caller decides whether to stream
    if (isWatched) return true;
    return this.#slow && !this.#bounded && (this.#acknowledges || !this.#mayThink(request));
  }

  timeouts(
    request: ModelRequest,
    streamed: boolean,
    { attemptMs }: CallTime,
    refusedStream = false,
  ): SilenceTimeouts {
    if (this.#bounded) return { ms: this.timeoutMs };
    const onlyWhole = refusedStream || this.#refusesStreams || request.relay !== undefined;
    const silent = this.#mayThink(request) || (onlyWhole && !streamed);
    const when = streamed && this.#acknowledges ? "acknowledged" : "always";
    return {
      ms: attemptMs ?? this.timeoutMs,
      byDefault: {
        longestMs: longestSilenceMs(),
        thinks: silent && !request.embed ? when : "never",
        onSlow: () => void (this.#slow = true),
      },
    };
  }

  answered({ reasoningTokens = 0 }: Usage, tookMs: number): void {
    this.#thinks ||= reasoningTokens > 0;
    this.#slow ||= tookMs > silence.ms / 2;
  }

  /** Records that the provider does not stream this model, so that non-streamed answers may be silent for longer. */
  cannotStream(): void {
    this.#refusesStreams = true;
  }

  #mayThink({ reasoningEffort }: ModelRequest): boolean {
    return this.#thinks || (reasoningEffort ?? "none") !== "none";
  }
}
