import { createHmac, hash, timingSafeEqual } from "node:crypto";
import { MeshError, quote, webhookSignature } from "@plexus/core";

/** The signature data in the headers of a request, not yet verified. */
interface Claim {
  readonly signatures: readonly string[];
  /** Computes the signature that an authentic request has. */
  readonly sign: (secret: string, raw: Buffer) => string;
  /** Seconds since the epoch, if the scheme signs a time. */
  readonly time?: string;
  /** The id of the delivery, if the scheme has a signed id header. */
  readonly id?: string;
}

/** One way to sign a webhook with HMAC-SHA256. */
interface Scheme {
  /** Reads the signature headers. Returns undefined if a header is missing. */
  claim(headers: Headers): Claim | undefined;
  /** The id of the event, if its body has one. */
  idIn?(body: unknown): string | undefined;
}

const STANDARD_SECRET = /^(?:whsec_)?[A-Za-z0-9+/]{2,}={0,2}$/;

const SCHEMES = {
  standard: {
    claim(headers) {
      const [id, time, signature] = ["id", "timestamp", "signature"].map(
        (name) => headers.get(`webhook-${name}`) ?? headers.get(`svix-${name}`),
      );
      if (!id || !time || !signature) return undefined;
      const sign = (secret: string, raw: Buffer) => webhookSignature(secret, { id, time }, raw);
      return { signatures: signature.split(" "), sign, time, id };
    },
  },
  // X-GitHub-Delivery is not signed, so it cannot tell a new event from a copy of an old one.
  github: {
    claim(headers) {
      const signature = headers.get("x-hub-signature-256");
      return signature
        ? { sign: hexHmac(""), signatures: behind("sha256=", [signature]) }
        : undefined;
    },
  },
  stripe: {
    claim(headers) {
      const parts =
        headers
          .get("stripe-signature")
          ?.split(",")
          .map((part) => part.trim()) ?? [];
      const [time] = behind("t=", parts);
      return time
        ? { sign: hexHmac(`${time}.`), signatures: behind("v1=", parts), time }
        : undefined;
    },
    idIn(body) {
      const id = (body as { id?: unknown } | null)?.id;
      return typeof id === "string" && id.startsWith("evt_") ? id : undefined;
    },
  },
  // https://api.slack.com/docs/verifying-requests-from-slack
  slack: {
    claim(headers) {
      const time = headers.get("x-slack-request-timestamp");
      const signature = headers.get("x-slack-signature");
      if (!time || !signature) return undefined;
      return { sign: hexHmac(`v0:${time}:`), signatures: behind("v0=", [signature]), time };
    },
    idIn(body) {
      const id = (body as { event_id?: unknown } | null)?.event_id;
      return isFilled(id) ? id : undefined;
    },
  },
} as const satisfies Record<string, Scheme>;

/** Checks the requests of one sender. */
export class Verifier {
  readonly #scheme: Scheme;
  readonly #secrets: readonly string[];
  readonly #toleranceMs: number;

  /** Throws `INVALID_CONTRACT` for an unknown scheme or a bad secret. The message never quotes a secret. */
  constructor(scheme: keyof typeof SCHEMES, secret: unknown, toleranceMs: number) {
    if (!Object.hasOwn(SCHEMES, scheme)) {
      const problem = `The signature of a webhook is one of ${Object.keys(SCHEMES).join(", ")}, not ${quote(scheme)}. For another sender, give the option verify in its place.`;
      throw new MeshError("INVALID_CONTRACT", problem);
    }
    const secrets: unknown[] = [secret].flat();
    if (secrets.length === 0 || !secrets.every(isFilled)) {
      const problem = "A secret of the webhook is missing or empty. Is its variable set?";
      throw new MeshError("INVALID_CONTRACT", problem);
    }
    if (scheme === "standard" && !secrets.every((one) => STANDARD_SECRET.test(one.trim()))) {
      const problem = "A secret of Standard Webhooks is whsec_ and a key in base64.";
      throw new MeshError("INVALID_CONTRACT", problem);
    }
    this.#scheme = SCHEMES[scheme];
    this.#secrets = secrets;
    this.#toleranceMs = toleranceMs;
  }

  /** Verifies the signature. Returns the reason to refuse the request, or undefined if the request is authentic. */
  objection(headers: Headers, raw: Buffer): string | undefined {
    const claim = this.#scheme.claim(headers);
    if (claim === undefined) return "A header of the signature is missing.";
    const given = claim.signatures.map((one) => Buffer.from(one));
    const isSigned = this.#secrets.some((secret) => {
      const due = Buffer.from(claim.sign(secret, raw));
      return given.some((one) => one.length === due.length && timingSafeEqual(one, due));
    });
    if (!isSigned) return "The signature does not match.";
    if (claim.time === undefined) return undefined;
    const offMs = /^\d+$/.test(claim.time) ? Date.now() - Number(claim.time) * 1_000 : Infinity;
    if (Math.abs(offMs) <= this.#toleranceMs) return undefined;
    return "The time of the signature is too far from now.";
  }

  /** The id that all deliveries of one event share, derived only from signed data. */
  idOf(headers: Headers, raw: Buffer, body: unknown): string {
    return this.#scheme.claim(headers)?.id ?? this.#scheme.idIn?.(body) ?? hash("sha256", raw);
  }
}

/** Signs the body with `prefix` before it. */
function hexHmac(prefix: string): Claim["sign"] {
  return (secret, raw) => createHmac("sha256", secret).update(prefix).update(raw).digest("hex");
}

function isFilled(secret: unknown): secret is string {
  return typeof secret === "string" && secret.trim() !== "";
}

/** Returns the parts that start with `label`, with the label removed. */
function behind(label: string, parts: readonly string[]): string[] {
  return parts.filter((part) => part.startsWith(label)).map((part) => part.slice(label.length));
}
