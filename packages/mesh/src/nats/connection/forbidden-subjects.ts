import type { Link } from "./link.ts";
import { ASK_USER } from "./renewal.ts";

const ANSWER_MS = 1_000;

interface UserInfo {
  readonly data: {
    readonly permissions?: { readonly publish?: { allow?: string[]; deny?: string[] } | null };
  };
}

/** Tells the subjects on which this user may not publish just now. Undefined: there are none, or the user may not ask. */
export async function askForbidden(
  link: Link,
): Promise<((subject: string) => boolean) | undefined> {
  const stop = link.refusals.listen((subject) => subject === ASK_USER); // not worth a line in the log
  try {
    const answer = await link.connection.request(ASK_USER, "", { timeout: ANSWER_MS });
    const rules = answer.json<UserInfo>().data.permissions?.publish;
    if (!rules) return undefined;
    const [allowed, denied] = [anyOf(rules.allow ?? [">"]), anyOf(rules.deny ?? [])];
    return (subject) => denied.test(subject) || !allowed.test(subject);
  } catch {
    return undefined;
  } finally {
    setImmediate(stop); // a refusal is told a moment after it has arrived
  }
}

function anyOf(patterns: readonly string[]): RegExp {
  const sources = patterns.map((pattern) => pattern.split(".").map(tokenSource).join("\\."));
  return new RegExp(`^(?:${sources.join("|")})$`);
}

function tokenSource(token: string): string {
  if (token === "*") return "[^.]+";
  return token === ">" ? ".+" : token.replaceAll(/\W/g, "\\$&");
}
