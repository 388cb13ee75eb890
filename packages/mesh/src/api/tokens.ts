import {
  DEFAULT_TENANT,
  MeshError,
  RESERVED_TENANT,
  toMs,
  type Duration,
  isMeshError,
  isToken,
} from "@plexus/core";
import type { Session } from "../session.ts";
import { checkedScopes, missingScope } from "../trust/tokens/scopes.ts";
import { hashOf, matches, newSecret, readToken, writeToken } from "../trust/tokens/secrets.ts";
import { SessionTable, type SessionRecord } from "../trust/tokens/session-table.ts";
import { lackingRight } from "../transport/connection/permission-probe.ts";

/** The session that a token represents. Times are milliseconds since the epoch. */
export interface TokenSession {
  /** The session's id, which is not secret and does not change when the token is refreshed. */
  readonly id: string;
  readonly subject: string;
  /** The subject's tenant. Absent if the token was issued without a tenant. */
  readonly tenant?: string;
  readonly scopes: readonly string[];
  readonly issuedAt: number;
  /** When the session's newest token expires. */
  readonly expiresAt: number;
  /** When the session ends. Refreshing cannot extend the session beyond this time. */
  readonly endsAt: number;
}

/** A session with its secrets, which cannot be looked up later. */
export interface IssuedToken extends TokenSession {
  readonly token: string;
  /** A single-use token that {@link MeshTokens.refresh} exchanges for a new pair of tokens. */
  readonly refreshToken: string;
}

/** Options of {@link MeshTokens.issue}. */
export interface IssueTokenOptions {
  /** The person or program that the token is issued to. */
  readonly subject: string;
  /** The customer to which the subject belongs. A gateway keeps the conversations, tasks and questions of tenants apart. */
  readonly tenant?: string | undefined;
  /** The token's permissions, in names that you define: `call:analyst.score`, `call:analyst.*`. */
  readonly scopes: readonly string[];
  /** How long each token is valid. Default 15 minutes. */
  readonly ttl?: Duration | undefined;
  /** How long the session can be refreshed. Default 24 hours, or `ttl` if that is longer. */
  readonly lifetime?: Duration | undefined;
  readonly signal?: AbortSignal;
}

interface ScopeOptions {
  readonly scopes?: readonly string[] | undefined;
  readonly signal?: AbortSignal;
}

const REFUSALS = {
  invalid: "The token is unknown, revoked, replaced or of the wrong kind. Sign in again.",
  expired: "The token has expired. Refresh it.",
  ended: "The token's session has ended. Sign in again.",
  reused: "The refresh token was used before, so its session is revoked. Sign in again.",
  scope: "The token lacks the scope",
};
const DAY_MS = 86_400_000;
const MAX_DAYS = 366;
const ID = /^[0-9a-f]{20}$/;
const SUBJECT = /^[^\p{Cc}\p{Cs}\p{Bidi_Control}]{1,256}$/u;

/**
 * Session tokens for people and external callers. For a refused token, methods reject with `UNAUTHORIZED`, and `details.token` gives the
 * reason: `invalid`, `expired`, `ended`, `reused` or `scope`.
 */
export class MeshTokens {
  readonly #session: Session;
  #quietUntil = 0;

  constructor(session: Session) {
    this.#session = session;
  }

  /** Starts a session and returns its tokens. Rejects with `INVALID_INPUT`, or `LIMIT_EXCEEDED` if the mesh has too many sessions. */
  async issue(options: IssueTokenOptions): Promise<IssuedToken> {
    const subject = checkedSubject(options.subject);
    const tenant = checkedTenant(options.tenant);
    const scopes = checkedScopes(options.scopes);
    const ttlMs = checkedMs("ttl", options.ttl ?? "15m");
    const lifetimeMs = checkedMs("lifetime", options.lifetime ?? Math.max(ttlMs, DAY_MS));
    const issuedAt = Date.now();
    const endsAt = issuedAt + lifetimeMs;
    const { fields, issued } = nextTokens(newSecret(), { tenant, ttlMs, endsAt });
    const record = await this.#table(options)
      .add(
        {
          subject,
          ...(tenant && { tenant }),
          scopes,
          issuedAt,
          endsAt,
          ttlMs,
          ...fields,
        },
        (text) => this.#warn(text),
      )
      .catch((error: unknown) => this.#unwritten(error));
    this.#granted("token.issue", record);
    return issued(record);
  }

  /** Checks that a token is valid and has all of `scopes`, and returns its session. Every call reads from the broker. */
  async verify(token: string, options: ScopeOptions = {}): Promise<TokenSession> {
    const action = "token.verify";
    const wanted = options.scopes === undefined ? [] : checkedScopes(options.scopes);
    const shown = readToken(token);
    if (shown === undefined || shown.family !== undefined) throw this.#refusal(action, "invalid");
    const { record } = await this.#table(options).find(shown.id);
    if (!record || !matches(shown.secret, record.tenant, record.hashes.access))
      throw this.#refusal(action, "invalid", record);
    this.#assertValid(action, record, record.expiresAt, wanted);
    return sessionOf(record);
  }

  /** Replaces both tokens. `scopes` can narrow the session permanently. Reusing a refresh token revokes its session. */
  async refresh(refreshToken: string, options: ScopeOptions = {}): Promise<IssuedToken> {
    const action = "token.refresh";
    const wanted = options.scopes === undefined ? undefined : checkedScopes(options.scopes);
    const shown = readToken(refreshToken);
    if (shown?.family === undefined) throw this.#refusal(action, "invalid");
    const table = this.#table(options);
    for (;;) {
      const { record, revision } = await table.find(shown.id);
      if (!record || !matches(shown.family, record.tenant, record.hashes.family))
        throw this.#refusal(action, "invalid", record);
      if (!matches(shown.secret, record.tenant, record.hashes.refresh)) {
        await this.#remove(table, record.id, "reused");
        throw this.#refusal(action, "reused", record);
      }
      const scopes = wanted ?? record.scopes;
      this.#assertValid(action, record, record.endsAt, scopes);
      const { fields, issued } = nextTokens(shown.family, record);
      const next = { ...record, scopes, ...fields };
      if (!(await table.replace(record.id, next, revision))) continue;
      this.#granted(action, next);
      return issued(next);
    }
  }

  /** Revokes and deletes one session by id, or all sessions of a subject. Resolves with the ids of the sessions that were deleted. */
  async revoke(
    which: string | { readonly subject: string },
    options: { readonly signal?: AbortSignal } = {},
  ): Promise<string[]> {
    const table = this.#table(options);
    const revoked: string[] = [];
    for (const id of await idsOf(which, table, options.signal)) {
      if (await this.#remove(table, id, "asked")) revoked.push(id);
    }
    if (typeof which !== "string") await table.revokeEnded(which.subject);
    return revoked;
  }

  /** Asks the broker whether a session was revoked, for work that outlasts a token, such as a webhook. Refresh and expiry do not count. */
  async isRevoked(
    session: Pick<TokenSession, "id" | "endsAt"> &
      Partial<Pick<TokenSession, "subject" | "issuedAt">>,
    options: { readonly signal?: AbortSignal } = {},
  ): Promise<boolean> {
    if (!ID.test(session?.id) || typeof session.endsAt !== "number")
      throw new MeshError(
        "INVALID_INPUT",
        "Give the session that verify(), issue() or list() has returned.",
      );
    return this.#table(options).isRevoked(session);
  }

  /** Lists the sessions that have not ended, oldest first. */
  async list(
    options: { readonly subject?: string | undefined; readonly signal?: AbortSignal } = {},
  ): Promise<TokenSession[]> {
    return (await this.#table(options).all(options.signal))
      .filter(
        ({ subject, endsAt }) => endsAt > Date.now() && subject === (options.subject ?? subject),
      )
      .map(sessionOf)
      .toSorted((a, b) => a.issuedAt - b.issuedAt);
  }

  /**
   * Rethrows a failed token write, naming the missing write permission. A write reads first, so its own error would name only the read
   * permission or a missing stream.
   */
  async #unwritten(error: unknown): Promise<never> {
    if (!isMeshError(error, "UNAUTHORIZED")) throw error;
    const { link } = this.#session.requireOpen();
    const key = link.toBucket(`$KV.${link.mesh}-+tokens.none`);
    throw (link.refusals.role && (await lackingRight(link, key))) ?? error;
  }

  /** Logs at most one warning an hour. */
  #warn(text: string): void {
    if (Date.now() < this.#quietUntil) return;
    this.#quietUntil = Date.now() + DAY_MS / 24;
    this.#session.requireOpen().log.warn({}, text);
  }

  #table({ signal }: { readonly signal?: AbortSignal }): SessionTable {
    signal?.throwIfAborted();
    return new SessionTable(this.#session.buckets);
  }

  #assertValid(
    action: string,
    record: SessionRecord,
    until: number,
    scopes: readonly string[],
  ): void {
    // An earlier release may have issued such a token.
    if (record.tenant === DEFAULT_TENANT)
      throw this.#refusal(action, "invalid", record, ` ${RESERVED_TENANT}`);
    if (Date.now() >= record.endsAt) throw this.#refusal(action, "ended", record);
    if (Date.now() >= until) throw this.#refusal(action, "expired", record);
    const missing = missingScope(record.scopes, scopes);
    if (missing !== undefined) throw this.#refusal(action, "scope", record, ` ${missing}.`);
  }

  async #remove(table: SessionTable, target: string, reason: string): Promise<boolean> {
    if (!(await table.remove(target))) return false;
    this.#session
      .requireOpen()
      .audit?.record({ action: "token.revoke", target, details: { reason } });
    return true;
  }

  #granted(action: string, { id: target, scopes, expiresAt }: SessionRecord): void {
    const details = { scopes: scopes.join(" "), expiresAt: new Date(expiresAt).toISOString() };
    this.#session.requireOpen().audit?.record({ action, target, details });
  }

  #refusal(
    action: string,
    reason: keyof typeof REFUSALS,
    record?: SessionRecord,
    more = "",
  ): MeshError {
    const target = record?.id ?? "unknown";
    this.#session
      .requireOpen()
      .audit?.refuse({ action, target, outcome: "refused", details: { reason } });
    return new MeshError("UNAUTHORIZED", REFUSALS[reason] + more, { details: { token: reason } });
  }
}

/** Creates a pair of tokens. Returns the `fields` to store, and `issued`, which builds the result once the record is stored. */
function nextTokens(
  family: string,
  { tenant, ttlMs, endsAt }: Pick<SessionRecord, "tenant" | "ttlMs" | "endsAt">,
) {
  const [access, refresh] = [newSecret(), newSecret()];
  return {
    fields: {
      expiresAt: Math.min(Date.now() + ttlMs, endsAt),
      hashes: {
        access: hashOf(access, tenant),
        refresh: hashOf(refresh, tenant),
        family: hashOf(family, tenant),
      },
    },
    issued: (record: SessionRecord): IssuedToken => ({
      ...sessionOf(record),
      token: writeToken({ id: record.id, secret: access, family: undefined }),
      refreshToken: writeToken({ id: record.id, secret: refresh, family }),
    }),
  };
}

async function idsOf(
  which: string | { readonly subject: string },
  table: SessionTable,
  signal: AbortSignal | undefined,
): Promise<string[]> {
  if (typeof which === "string") {
    if (ID.test(which)) return [which];
    const text =
      "That is not the id of a session. An id has 20 hexadecimal digits, and is the part between the first two _ of a token.";
    throw new MeshError("INVALID_INPUT", text);
  }
  const subject = checkedSubject(which?.subject);
  return (await table.all(signal)).filter((one) => one.subject === subject).map(({ id }) => id);
}

function sessionOf({
  id,
  subject,
  tenant,
  scopes,
  issuedAt,
  expiresAt,
  endsAt,
}: SessionRecord): TokenSession {
  return { id, subject, ...(tenant && { tenant }), scopes, issuedAt, expiresAt, endsAt };
}

function checkedSubject(subject: unknown): string {
  if (typeof subject === "string" && SUBJECT.test(subject)) return subject;
  throw new MeshError(
    "INVALID_INPUT",
    "The subject of a token is a text of 1 to 256 characters, without control characters.",
  );
}

function checkedTenant(tenant: unknown): string | undefined {
  if (tenant === DEFAULT_TENANT) throw new MeshError("INVALID_INPUT", RESERVED_TENANT);
  if (tenant === undefined || isToken(tenant)) return tenant;
  const text = "The tenant of a token is a name of letters, digits, _ and -, such as acme.";
  throw new MeshError("INVALID_INPUT", text);
}

function checkedMs(name: string, duration: Duration): number {
  const text = `The ${name} of a token is a duration such as "15m", above 0 and at most ${MAX_DAYS} days.`;
  let ms: number;
  try {
    ms = toMs(duration);
  } catch (cause) {
    throw new MeshError("INVALID_INPUT", text, { cause });
  }
  if (ms > 0 && ms <= MAX_DAYS * DAY_MS) return ms;
  throw new MeshError("INVALID_INPUT", text);
}
