import { randomBytes } from "node:crypto";
import { readFrame, type Envelope } from "../wire/envelope.ts";
import { isSealed, principalNameOf, proven } from "../wire/sealed.ts";
import type { Certificate } from "./certificate.ts";
import { Channels, type Channel } from "./channel.ts";
import { allowedUntil } from "./directory.ts";
import type { Identity } from "./identity.ts";
import { label } from "./keys.ts";
import { Rejection } from "./rejection.ts";
import { DuplicateCache, type ReplayWindow } from "./duplicates.ts";
import { SESSION_BYTES, Seal, writeSeal, type Contents } from "./seal.ts";

/** How a message arrived: live through a subscription, or stored in a stream. */
export type Arrival =
  | { readonly window: ReplayWindow; readonly reply?: string | undefined }
  | {
      readonly sequence: number;
      readonly storedAt: number;
      /** The broker stored this message again when its schedule was due. */
      readonly scheduled?: boolean;
    };

const NAMING_SENDERS = new Set<Channel["kind"]>(["request", "event", "task", "command"]);

/** Signs and encrypts one process's outgoing messages, and verifies its incoming ones. It does no I/O. */
export class Sealer {
  #identity: Identity;
  #channels: Channels;
  #session = randomBytes(SESSION_BYTES);
  #sequence = 0;
  readonly #duplicates = new DuplicateCache();
  readonly #now: () => number;

  constructor(identity: Identity, now = Date.now) {
    this.#identity = identity;
    this.#channels = new Channels(identity.directory);
    this.#now = now;
  }

  get identity(): Identity {
    return this.#identity;
  }

  set identity(identity: Identity) {
    this.#identity = identity;
    this.#channels = new Channels(identity.directory);
  }

  get channels(): Channels {
    return this.#channels;
  }

  /** Starts a new session, because later messages take another route and may overtake earlier ones. */
  restart(): void {
    this.#session = randomBytes(SESSION_BYTES);
  }

  /** Signs a message, and encrypts it if its scope requires that. Returns a rejection instead if receivers would refuse the message. */
  seal(channel: Channel, contents: Contents, reply?: string): Uint8Array | Rejection {
    const identity = this.#identity;
    const { certificate } = identity;
    const { kind, scope, rule } = channel;
    const sealedAt = this.#now();
    const objection =
      this.#checkSigner(certificate, channel, scope, sealedAt) ??
      (kind === "task" &&
        this.#impersonation(channel, certificate, sealedAt, contents.data.subarray()));
    if (objection) return objection;
    const begun = (from: number): boolean => from <= sealedAt;
    const epoch =
      rule.protection === "confidential"
        ? identity.directory.epochs.findLastIndex(begun)
        : undefined;
    if (epoch !== undefined && !identity.key(scope, epoch)) return new Rejection("locked");
    const stamp = { session: this.#session, sequence: ++this.#sequence, sealedAt, scope, epoch };
    return writeSeal(identity, this.#context(channel, reply), stamp, contents);
  }

  /** Verifies a message and returns its contents, or a rejection. Returns undefined if it is unsigned and needs no signature. */
  open(channel: Channel, data: Uint8Array, arrival: Arrival): Contents | Rejection | undefined {
    if (!isSealed(data)) return this.#unsealed(channel, data, arrival);
    const reply = "window" in arrival ? arrival.reply : undefined;
    const seal = Seal.read(data, this.#context(channel, reply));
    if (seal === undefined) return new Rejection("tampered");
    const outcome = this.#judge(channel, seal, arrival);
    if (outcome instanceof Rejection && seal.version > this.#identity.directory.version) {
      outcome.newerVersion = seal.version;
    }
    return outcome;
  }

  #judge(channel: Channel, seal: Seal, arrival: Arrival): Contents | Rejection {
    const signer = seal.signer(this.#identity);
    if (signer instanceof Rejection) return signer;
    const { name } = signer.principal;
    if (!this.#channels.admits(channel, seal.scope)) return new Rejection("forbidden", name);
    if (!this.#isFirst(channel, signer, seal, arrival)) return new Rejection("replayed", name);
    const contents = seal.contents(this.#identity, name);
    const rejection = this.#timely(channel, signer, seal, arrival);
    if (contents instanceof Rejection) return rejection ?? contents;
    const final = rejection ?? this.#impersonation(channel, signer, seal.sealedAt, contents.data);
    if (final) final.requests = contents.data;
    return final ?? contents;
  }

  /** Detects replays. Stored tasks and commands are exempt, because their hosts deduplicate them by id. */
  #isFirst({ kind }: Channel, { keyId }: Certificate, seal: Seal, arrival: Arrival): boolean {
    const session = keyId + seal.session;
    if ("window" in arrival) {
      return arrival.window.admit(
        session,
        seal.sequence,
        this.#now(),
        this.#identity.directory.skewMs,
      );
    }
    if (kind === "task" || kind === "command") return true;
    return this.#duplicates.admit(session + seal.sequence, arrival.sequence);
  }

  /** Checks a message's time and its signer's rights. A stored message is checked at the later of its sealing and storing times. */
  #timely(
    channel: Channel,
    signer: Certificate,
    seal: Seal,
    arrival: Arrival,
  ): Rejection | undefined {
    const { skewMs } = this.#identity.directory;
    if (!("window" in arrival)) {
      const storedAt = arrival.scheduled && channel.kind === "task" ? 0 : arrival.storedAt || 0;
      return this.#checkSigner(
        signer,
        channel,
        seal.scope,
        Math.max(seal.sealedAt, storedAt) - skewMs,
      );
    }
    const now = this.#now();
    // Answers are exempt: they are bound to their request's id, and one may be the report that a clock is wrong.
    if (channel.kind !== "answer" && Math.abs(now - seal.sealedAt) > skewMs) {
      return new Rejection("late", signer.principal.name);
    }
    return this.#checkSigner(signer, channel, seal.scope, now);
  }

  #checkSigner(
    signer: Certificate,
    { access }: Channel,
    scope: string,
    atMs: number,
  ): Rejection | undefined {
    const { verifier, directory } = this.#identity;
    const { name, role } = signer.principal;
    const allowed = atMs < allowedUntil(directory, role, scope, access);
    return verifier.lapse(signer, atMs) ?? (allowed ? undefined : new Rejection("forbidden", name));
  }

  /** Checks that the envelopes name their signer as sender. Roles that serve an agent may requeue its tasks in the submitters' names. */
  #impersonation(
    { kind, scope, rule }: Channel,
    signer: Certificate,
    sealedAt: number,
    frame: Uint8Array,
  ): Rejection | undefined {
    if (!NAMING_SENDERS.has(kind)) return undefined;
    const { name, role } = signer.principal;
    let checked: string | undefined;
    const foreign = ({ sender }: Envelope): boolean =>
      sender !== checked && principalNameOf((checked = sender)) !== name;
    if (!someEnvelope(frame, foreign)) return void proven.add(frame);
    const { directory } = this.#identity;
    const serves = sealedAt - directory.skewMs < allowedUntil(directory, role, scope, "serve");
    if (kind !== "task" || !serves) return new Rejection("impersonated", name);
    if (!someEnvelope(frame, ({ sentAt }) => sentAt / 1_000 < rule.since)) proven.add(frame);
    return undefined;
  }

  /** Checks an unsigned message. A requeued task dated after `rule.since` counts as signed, so no unsigned task may claim such a date. */
  #unsealed({ kind, rule }: Channel, data: Uint8Array, arrival: Arrival): Rejection | undefined {
    if (rule.protection === "none") return undefined;
    const atMs = "window" in arrival ? this.#now() : arrival.storedAt;
    const later = ({ sentAt }: Envelope): boolean => sentAt / 1_000 >= rule.since;
    const early = rule.since > 0 && atMs < rule.since;
    if (early && !(kind === "task" && someEnvelope(data, later))) return undefined;
    const rejection = new Rejection("unsigned");
    rejection.requests = data;
    return rejection;
  }

  #context({ kind, address }: Channel, reply = ""): Buffer {
    return label(
      "message",
      this.#identity.directory.mesh,
      address,
      kind === "request" ? reply : "",
    );
  }
}

function someEnvelope(frame: Uint8Array, test: (envelope: Envelope) => boolean): boolean {
  let found = false;
  try {
    readFrame(frame, (envelope) => (found ||= test(envelope)));
  } catch {
    // Ignore the malformed rest, because the frame's real reader stops at the same place.
  }
  return found;
}
