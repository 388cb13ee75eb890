import { hash } from "node:crypto";
import type { IncomingMessage } from "node:http";
import { Refusal } from "../base/errors.ts";

/** An RFC 9421 signature that is recent and covers the request, but has not yet been verified against its key. */
export interface Signature {
  readonly keyId: string;
  readonly nonce: string | undefined;
  readonly base: Buffer;
  readonly bytes: Buffer;
}

const MAX_AGE_S = 300;
const SKEW_S = 60;
const PARAMETER = /;([a-z][\w.-]*)(?:=([\w.?-]+)|="((?:[^"\\]|\\.)*)")?/g;
const INPUT = new RegExp(
  String.raw`^([a-z][\w.-]*)=(\(((?:"@?[a-z0-9-]+" ?)+)\)((?:${PARAMETER.source})+))$`,
);

/** Builds the refusal that asks for a valid signature. `error` is one of ANP's error names. */
export function challenge(error: string, text: string): Refusal {
  return new Refusal(error === "forbidden_did" ? 403 : 401, "UNAUTHORIZED", text, {
    "www-authenticate": `DIDWba realm="plexus", error="${error}"`,
    "accept-signature":
      'sig1=("@method" "@target-uri" "@authority" "content-digest");created;expires;nonce;keyid',
    "cache-control": "no-store",
  });
}

/** Parses a request's signature, or throws a {@link challenge}. `origin` is the gateway's, so a signature for another service fails. */
export function signatureOf(
  { method, url, headers }: IncomingMessage,
  body: Buffer,
  origin: string,
): Signature {
  const [, label, whole, list, rest] = INPUT.exec(String(headers["signature-input"])) ?? [];
  const [, signed, value] = /^([\w.-]+)=:([\w+/=-]+):$/.exec(String(headers["signature"])) ?? [];
  if (!label || signed !== label)
    throw challenge(
      "invalid_request",
      "Send one signature of RFC 9421, in Signature-Input and Signature.",
    );
  const {
    keyid,
    nonce,
    created,
    expires = Infinity,
    alg = "ed25519",
  } = Object.fromEntries(
    [...rest!.matchAll(PARAMETER)].map(([, name, number, text]) => [name!, number ?? text]),
  );
  const covered = list!.replaceAll('"', "").trim().split(" ");
  const needed = ["@method", "@target-uri", ...(body.length > 0 ? ["content-digest"] : [])];
  if (
    !keyid ||
    alg !== "ed25519" ||
    new Set(covered).size !== covered.length ||
    needed.some((one) => !covered.includes(one))
  ) {
    throw challenge(
      "invalid_request",
      `The signature needs a keyid of Ed25519, and must cover ${needed.join(", ")}, each once.`,
    );
  }
  const now = Date.now() / 1_000;
  if (!(
    Number(created) <= now + SKEW_S && now <= Math.min(Number(created) + MAX_AGE_S, Number(expires))
  )) {
    throw challenge(
      "invalid_timestamp",
      `The signature has expired, or was not created within the last ${MAX_AGE_S} s.`,
    );
  }
  const digests = String(headers["content-digest"]).split(/, ?/);
  if (
    covered.includes("content-digest") &&
    !digests.includes(`sha-256=:${hash("sha256", body, "base64")}:`)
  ) {
    throw challenge(
      "invalid_content_digest",
      "Content-Digest does not have the sha-256 of the body.",
    );
  }
  const values: Record<string, unknown> = {
    ...headers,
    "@method": method,
    "@target-uri": origin + url!,
    "@authority": new URL(origin).host,
  };
  const lines = covered.map((name) => {
    if (typeof values[name] === "string") return `"${name}": ${values[name]}\n`;
    throw challenge(
      "invalid_request",
      `The signature covers ${name}, which the request lacks or the gateway does not know.`,
    );
  });
  return {
    keyId: keyid,
    nonce,
    base: Buffer.from(`${lines.join("")}"@signature-params": ${whole}`),
    bytes: Buffer.from(value!, "base64"),
  };
}
