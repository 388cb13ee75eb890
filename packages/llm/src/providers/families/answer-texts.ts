import type { FailureKind } from "../../base/failure.ts";

/** Claude's refusals of a schema that exceeds the limits of its structured outputs. */
export const SCHEMA_TOO_LARGE =
  /schemas? contains? too many|compiled grammar is too large|schema is too (?:complex|large)|grammar compilation timed out/i;

/**
 * Patterns that classify a failure by its message when its codes do not, as with most errors of Anthropic, xAI, DeepSeek, Ollama and vLLM.
 * They apply only if the status is ambiguous. The first match wins, so the most reliable patterns come first.
 */
export const ANSWER_TEXTS: readonly (readonly [FailureKind, RegExp])[] = [
  [
    "credit",
    /credit balance is too low|insufficient (?:account )?(?:balance|credits?|funds)|(?:credits?|balance) (?:are |is |has been |have been )?(?:depleted|exhausted|used up)|out of (?:credits?|balance|funds)|(?:no|any|enough) (?:remaining )?credits|specified (?:api |workspace )?usage limits|(?:daily|weekly|monthly) usage limit|spend(?:ing)? limit|key limit exceeded|budget has been exceeded/i,
  ],
  [
    "auth",
    /(?:incorrect|invalid|missing|no|expired|malformed|wrong) (?:or \w+ )?(?:\w+ )?(?:api[-_ ]?keys?|(?:access|auth\w{0,20}|bearer|subscription) (?:key|token)s?|credentials)\b|(?:api[ _-]?|access |auth\w{0,20} |subscription )(?:key|token)s? (?:is |was |has |has been )?(?:not|invalid|incorrect|expired|disabled|missing|required|revoked|blocked)|authentication (?:fail|required|error)|(?:not |un)authori[sz]ed|location is not supported|(?:account|organization) .{0,40}(?:disabled|deactivated|suspended)/i,
  ],
  ["unsupported", SCHEMA_TOO_LARGE],
  ["unsupported", /maximum tokens you requested exceeds the model limit/i], // Bedrock's message about the output limit
  [
    "tooLong",
    /context (?:length|window|size|limit)|prompt (?:is )?too long|max(?:imum)? (?:prompt|input|model) len|too many (?:input )?tokens|token count .{0,40}exceeds|(?:input|request|payload|entity|body|message) (?:is )?too (?:long|large)|reduce the length|longer than the model|exceeds? .{0,60}(?:maximum|max|number of) .{0,20}tokens/i,
  ],
  [
    "refused",
    /content[ _](?:management|moderation|filter\w*|safety)|content polic|usage polic|usage guidelines|acceptable use|\bflagged\b|safety (?:system|filter|polic|reasons)|violat\w{1,20} .{0,60}(?:polic|guideline|terms)|moderation|content exists risk|inappropriate content|guardrail/i,
  ],
  ["unsupported", /no endpoints found that support/i],
  // This pattern must precede `missing`: "For this model, JSON mode is not available" does not mean that the model is gone.
  [
    "unsupported",
    /(?:response_format|json[_ ](?:schema|object|mode)|structured outputs?|tool_choice|tool (?:use|calling)|function calling)\b[^.\n]{0,60}(?:unavailable|not (?:yet |currently )?(?:available|implemented|enabled)|disabled)|response_format[\w.'"` ]{0,20} must be (?:one of|\W(?:text|json_))/i,
  ],
  [
    "missing",
    /model\b.{0,120}(?:not found|not exist|no longer|deprecated|decommissioned|retired|discontinued|not available|unavailable)|(?:unknown|invalid|no such|unrecognized) model\b|deployment .{0,80}not exist|not a valid model|model identifier is invalid|with on-demand throughput|no endpoints found/i,
  ],
  [
    "unsupported",
    /(?:not|n't) support|enabled only for|requires --\w|\bunsupported\b|not (?:enabled|allowed|permitted) (?:for|with|on)|inputs are not permitted|must be passed back|missing `?reasoning_content/i,
  ],
  [
    "unusable",
    /failed to (?:generate|call|parse) (?:json|a function|tool)|model (?:generated|produced|output)/i,
  ],
  ["rateLimit", /rate[ _-]?limit|too many (?:concurrent )?requests|quota exceeded|throttl/i],
  [
    "server",
    /overloaded|at capacity|temporarily|try again later|is loading|internal (?:server )?error/i,
  ],
];

/**
 * Messages with which llama-server (tools/server and common/chat.cpp) and Ollama (server/routes.go, llm/server.go) fail a single request,
 * mostly with status 500, while they serve all others.
 */
export const REQUEST_FAULTS: readonly (readonly [FailureKind, RegExp])[] = [
  ["tooLong", /is too large to process|larger than the max context size/i],
  [
    "unsupported",
    /(?:image|audio|video) input is not supported|missing data required for image input|requires --jinja|does not support (?:embeddings|tools|thinking)|JSON schema conversion failed|invalid JSON schema in format|failed to (?:parse|load|initialize) grammar|unable to generate parser|jinja exception|conversation roles must alternate|assistant messages at the end of the list|prefill is incompatible/i,
  ],
  // The server cannot parse the model's output.
  [
    "unusable",
    /failed to parse (?:input at pos|tool call arguments)|error parsing tool call|does not match the expected \S+ format/i,
  ],
  [
    "request",
    /failed to (?:load|process|decode) (?:image|audio|inputs)|failed to parse (?:messages|tools)/i,
  ],
];

/** Matches messages which say that the provider is overloaded rather than broken. */
export const OVERLOADED = /overloaded|at capacity|high demand/i;

/** Extracts the retry delay from a message such as "Please try again in 6m0s" or "Please retry after 26 seconds." */
export function waitInMessage(text: string): string | undefined {
  const [, amount, unit = ""] =
    /(?:try again|retry) (?:in|after) ((?:\d+(?:\.\d+)?(?:ms|[smhd](?![a-z])))+|\d+(?:\.\d+)?)(?: ?(second|minute|hour))?/i.exec(
      text,
    ) ?? [];
  if (amount === undefined) return undefined;
  return /\d$/.test(amount) && unit !== "" ? `${amount}${unit[0]!.toLowerCase()}` : amount;
}
