import { MeshError, ofOperation, type ErrorCode } from "@plexus/core";

/** How a call of a model can fail. The table in docs/guides/circuit-breakers.md says what each means for breaker, retry, fallback and charge. */
export type FailureKind =
  | "auth"
  | "credit"
  | "missing"
  | "unsupported"
  | "rateLimit"
  | "server"
  | "network"
  | "timeout"
  | "deadline"
  | "malformed"
  | "structure"
  | "stream"
  | "stall"
  | "aborted"
  | "refused"
  | "tooLong"
  | "unusable"
  | "exhausted"
  | "request";

/** How the model layer handles one kind of failure. */
export interface FailureRule {
  readonly code: ErrorCode;
  /** Whether the deployment's breaker counts the failure. */
  readonly breaker: "failure" | "neutral";
  /** Whether the same deployment may be retried once, if no other deployment is left. */
  readonly retry: boolean;
  /** Whether the call tries the group's other deployments, and then its fallback groups. */
  readonly fallback: boolean;
  /** The charge for the attempt: the usage that the provider reported, an estimate, or nothing. */
  readonly charge: "usage" | "estimate" | "nothing";
  /** Whether the unchanged call may be retried later. Becomes the error's `retryable`. */
  readonly retryable: boolean;
  /** Whether this process skips the deployment for a minute, because an operator must fix its account or settings. */
  readonly locks: boolean;
}

const AGAIN = { retryable: true, locks: false };
const FINAL = { retryable: false, locks: false };
const LOCKED = { retryable: false, locks: true };

export const FAILURES: Readonly<Record<FailureKind, FailureRule>> = {
  auth: rule("UNAUTHORIZED", "neutral", false, true, "nothing", LOCKED),
  credit: rule("MODEL_FAILED", "neutral", false, true, "nothing", LOCKED),
  missing: rule("MODEL_FAILED", "neutral", false, true, "nothing", LOCKED),
  unsupported: rule("MODEL_FAILED", "neutral", false, true, "nothing", FINAL),
  rateLimit: rule("RATE_LIMITED", "neutral", false, true, "nothing", AGAIN),
  server: rule("MODEL_FAILED", "failure", true, true, "nothing", AGAIN),
  network: rule("MODEL_FAILED", "failure", true, true, "nothing", AGAIN),
  timeout: rule("TIMEOUT", "failure", true, true, "estimate", AGAIN),
  // The caller's own timeout has expired. However short that is, it must not trip the breaker for other callers.
  deadline: rule("TIMEOUT", "neutral", false, false, "estimate", AGAIN),
  malformed: rule("MODEL_FAILED", "failure", true, true, "nothing", AGAIN),
  structure: rule("INVALID_OUTPUT", "neutral", false, true, "usage", FINAL),
  stream: rule("MODEL_FAILED", "failure", true, true, "estimate", AGAIN),
  stall: rule("TIMEOUT", "failure", true, true, "estimate", AGAIN),
  aborted: rule("CANCELED", "neutral", false, false, "estimate", FINAL),
  refused: rule("MODEL_FAILED", "neutral", false, true, "usage", FINAL),
  tooLong: rule("INVALID_INPUT", "neutral", false, true, "nothing", FINAL),
  // The prompt may be at fault, so this must not trip the breaker for other callers. The model may do better on a retry.
  unusable: rule("MODEL_FAILED", "neutral", true, true, "usage", AGAIN),
  exhausted: rule("MODEL_FAILED", "neutral", false, true, "usage", FINAL),
  request: rule("INVALID_INPUT", "neutral", false, false, "nothing", FINAL),
};

/** For each failure that an operator must fix, the reason why the deployment is skipped. These texts never quote a request. */
export const TO_MEND: Partial<Record<FailureKind, string>> = {
  auth: "the provider refuses the API key",
  credit: "the provider's account has no credit",
  missing: "the provider does not have this model, or the address is wrong",
};

/** The failure of another deployment during the same call. */
export interface OtherFailure {
  readonly model: string;
  readonly kind: FailureKind;
  readonly message: string;
}

const MAX_OTHERS = 8;
/** How providers state the size of a model's context when they refuse a prompt. */
const CONTEXT_SIZE =
  /(?:context(?: length| limit| window| size)?|maximum (?:prompt|model) length|tokens allowed)(?: is(?: only)?| of|:)? \(?(\d{1,3}(?:,\d{3})+|\d{3,})\b(?! \+)|\d (?:tokens )?> (\d+)|(?<!\d)(\d+) maximum context length/i;

type FailureOptions = Partial<Omit<Failure, "kind" | "message" | "rule">>;

/** The failure of one attempt at one deployment. Never leaves the package: callers see a `MeshError`. */
export class Failure extends Error {
  override readonly name = "Failure";
  readonly kind: FailureKind;
  /** The retry delay that the provider asks for. */
  readonly retryAfterMs: number | undefined;
  /** HTTP status, if there was one. */
  readonly status: number | undefined;
  /** The provider is healthy and asks for a later retry. The call waits, and the breaker counts no failure. */
  readonly busy: boolean;
  /** The provider had begun to answer, and so bills the attempt whatever its kind. */
  readonly begun: boolean;
  /** No caller's content has reached the provider, so none has caused the failure or appears in its message. */
  readonly general: boolean;
  /** Set if the deployment's fault is unproven: the kind that the failure gets if a probe (a tiny neutral request) succeeds. */
  readonly otherwise: FailureKind | undefined;
  /** The deployment has answered a probe, so the request's content is to blame. */
  readonly ofRequest: boolean;
  /** The media type of an attachment that the model cannot read, if that is the cause. */
  readonly mediaType: string | undefined;
  /** When the silence began in which the attempt was aborted, on the clock of `awakeMs`. */
  readonly silentSinceMs: number;
  /** The breaker counts the failure, although its kind is neutral. */
  readonly counts: boolean;

  constructor(kind: FailureKind, message: string, options: FailureOptions = {}) {
    super(message, { cause: options.cause });
    this.kind = kind;
    this.retryAfterMs = options.retryAfterMs;
    this.status = options.status;
    this.begun = options.begun ?? false;
    this.general = options.general ?? false;
    this.otherwise = options.otherwise;
    this.ofRequest = options.ofRequest ?? false;
    this.mediaType = options.mediaType;
    this.silentSinceMs = options.silentSinceMs ?? Infinity;
    this.counts = options.counts ?? false;
    const told = options.retryAfterMs !== undefined && FAILURES[kind].breaker === "failure";
    this.busy = kind === "rateLimit" || told || (options.busy ?? false);
  }

  get rule(): FailureRule {
    return FAILURES[this.kind];
  }

  /** Reclassifies the failure after a successful probe. Drops any retry delay that the provider named. */
  blamingRequest(): Failure {
    const { kind, otherwise = kind, message, cause, status, begun } = this;
    return new Failure(otherwise, message, { cause, status, begun, ofRequest: true });
  }

  /** A copy marked as `general`, for a failed probe, which holds no caller's content. */
  forAll(): Failure {
    const { kind, message, cause, status, retryAfterMs, busy } = this;
    return new Failure(kind, message, { cause, status, retryAfterMs, busy, general: true });
  }

  /** A copy without the provider's message, which may quote the request. */
  withoutWords(): Failure {
    const { kind, status } = this;
    const http = status === undefined ? "" : `HTTP ${status}: `;
    const text = TO_MEND[kind] ?? `a failure of kind ${kind}`;
    return new Failure(kind, `${http}${text}`, { status });
  }

  /** Builds the `details.others` entry that blames the request's content, if a probe has shown that and the failure's kind does not. */
  finding(model: string): OtherFailure[] {
    if (!this.ofRequest || !this.rule.retryable || this.busy) return [];
    return [{ model, kind: "request", message: "it answers a request with other content." }];
  }

  /** Converts the failure to the error that callers see. `others` lists the failures of the call's other deployments. */
  toMeshError(
    model: string,
    others: readonly OtherFailure[] = [],
    retryAfterMs = this.retryAfterMs,
  ): MeshError {
    const { code, retryable } = this.rule;
    const size = this.kind === "tooLong" && CONTEXT_SIZE.exec(this.message)?.slice(1).join("");
    const details = {
      model,
      kind: this.kind,
      ...(this.status === undefined ? {} : { status: this.status }),
      ...(retryAfterMs === undefined ? {} : { retryAfterMs }),
      ...(this.mediaType !== undefined && { mediaType: this.mediaType }),
      ...(size && { contextTokens: Number(size.replaceAll(",", "")) }),
    };
    const rest = [...this.finding(model), ...others].slice(0, MAX_OTHERS);
    const list = rest.map((other) => `${other.model}: ${other.message}`).join(" ");
    const message = `Model ${model}: ${this.message}${list === "" ? "" : ` Others: ${list}`}`;
    return ofOperation(
      new MeshError(code, message, {
        cause: this.cause ?? this,
        details: rest.length === 0 ? details : { ...details, others: rest },
        retryable,
      }),
    );
  }
}

function rule(
  code: ErrorCode,
  breaker: FailureRule["breaker"],
  retry: boolean,
  fallback: boolean,
  charge: FailureRule["charge"],
  then: Pick<FailureRule, "retryable" | "locks">,
): FailureRule {
  return { code, breaker, retry, fallback, charge, ...then };
}

/** Abort reason for the rest of a streaming attempt. No caller sees it, so all streams share it and avoid building a stack trace. */
export const STOPPED_READING = new Failure("aborted", "the caller stopped reading.");
