import { PermissionViolationError, RequestError } from "@nats-io/transport-node";
import type { Link } from "./link.ts";
import { ASK_USER } from "./renewal.ts";

const ANSWER_MS = 1_000;
const ASKS = 3;

/** A user's permissions, as the broker reports them. */
export type Rules = Partial<
  Record<"publish" | "subscribe", { allow?: string[]; deny?: string[] } | null>
>;

/** Returns a test for subjects on which this user may not publish. Undefined if there are no rules, or the user may not query them. */
export async function askForbidden(
  link: Link,
): Promise<((subject: string) => boolean) | undefined> {
  const rules = (await askRules(link))?.publish;
  return rules ? forbiddenBy(rules) : undefined;
}

/** Returns a test for subjects that these rules forbid, whatever the queue group. */
export function forbiddenBy(rules: Rules["publish"]): (subject: string) => boolean {
  const allowed = anyOf(rules?.allow?.map((rule) => rule.split(" ")[0]!) ?? [">"]);
  const denied = anyOf(rules?.deny ?? []);
  return (subject) => denied.test(subject) || !allowed.test(subject);
}

/**
 * Makes a link refuse by itself what its user may not publish, with the errors that the broker
 * would cause. A tool can then try anything without violations in the broker's log or the audit
 * trail. Resolves with the user's permissions, if the broker tells them.
 */
export async function withholdForbidden(link: Link): Promise<Rules | undefined> {
  link.refusals.onDenied = undefined;
  const rules = link.connection.info?.auth_required ? await askRules(link) : undefined;
  if (!rules?.publish) return rules;
  const forbids = forbiddenBy(rules.publish);
  // The server of a JetStream domain checks a request without the domain, and others with it.
  const isForbidden = (subject: string): boolean =>
    forbids(subject) && forbids(subject.replace(`${link.api}.`, () => "$JS.API."));
  link.eachConnection((connection) => {
    const [publish, request] = [
      connection.publish.bind(connection),
      connection.request.bind(connection),
    ];
    connection.publish = (subject, ...rest) => {
      if (!isForbidden(subject)) return publish(subject, ...rest);
      queueMicrotask(() => link.refusals.handleError(violation(subject)));
    };
    connection.request = (subject, ...rest) => {
      if (!isForbidden(subject)) return request(subject, ...rest);
      const cause = violation(subject);
      return Promise.reject(new RequestError(cause.message, { cause }));
    };
  });
  return rules;
}

function violation(subject: string): PermissionViolationError {
  const text = `Permissions Violation for Publish to "${subject}"`;
  return new PermissionViolationError(text, "publish", subject);
}

/** The deny rules that silently filter an accepted wildcard subscription. Also empty if the user may not query its permissions. */
export async function askWithheld(link: Link, pattern: string): Promise<string[]> {
  if (!/[*>]/.test(pattern) || !link.connection.info?.auth_required) return [];
  return overlapping((await askRules(link))?.subscribe?.deny, pattern);
}

/** The rules that match at least one subject that `pattern` also matches. */
export function overlapping(rules: readonly string[] | undefined, pattern: string): string[] {
  const wanted = pattern.split(".");
  return (rules ?? []).filter((rule) => {
    const tokens = rule.split(" ")[0]!.split("."); // a queue group may follow
    for (const [at, token] of tokens.entries()) {
      const other = wanted[at];
      if (other === undefined) return false;
      if (token === ">" || other === ">") return true;
      if (token !== other && token !== "*" && other !== "*") return false;
    }
    return tokens.length === wanted.length;
  });
}

async function askRules(link: Link): Promise<Rules | undefined> {
  const stop = link.refusals.listen((subject) => subject === ASK_USER); // suppress the log line if this request is refused
  try {
    // Another server may answer first, with the permissions of its link to this one.
    for (let left = ASKS; left > 0; left--) {
      const answer = await link.connection.request(ASK_USER, "", { timeout: ANSWER_MS });
      const { server, data } = answer.json<{
        server: { id: string };
        data: { permissions?: Rules };
      }>();
      if (server.id === link.connection.info?.server_id) return data.permissions;
    }
    return undefined;
  } catch {
    return undefined;
  } finally {
    setImmediate(stop); // a refusal is reported one turn after it arrives
  }
}

// Compiled once, because a publisher tests each new subject against all of its rules.
function anyOf(patterns: readonly string[]): RegExp {
  const sources = patterns.map((pattern) => pattern.split(".").map(tokenSource).join("\\."));
  return new RegExp(`^(?:${sources.join("|")})$`);
}

function tokenSource(token: string): string {
  if (token === "*") return "[^.]+";
  return token === ">" ? ".+" : token.replaceAll(/\W/g, "\\$&");
}
