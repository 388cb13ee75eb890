import {
  MeshError,
  Sealer,
  isMeshError,
  retrying,
  type KeyDirectory,
  type Principal,
  type Rejection,
} from "@plexus/core";
import { box, derive, unbox } from "@plexus/core/keys";
import { nowMs } from "../../base/clock.ts";
import type { Encrypted, Rejected, Trust } from "../../runtime/trust.ts";
import type { IdentityFile } from "./identity-file.ts";
import { Keyrings, type TrustContext } from "./keyrings.ts";
import { MessageGuard } from "./message-guard.ts";

const LOG_PERIOD_MS = 60_000; // each rejection reason is logged once per period; a metric counts the rest
const PAUSE_MS = 200;
const COPY = Buffer.from("copy of a message"); // separates these keys from those of seals

/** A process's identity in its mesh. Creating it makes the link seal outgoing messages and open incoming ones. */
export class Member implements Trust {
  readonly #context: TrustContext;
  readonly #sealer: Sealer;
  readonly #keyrings: Keyrings;
  readonly #listeners = new Set<(rejected: Rejected) => void>();
  readonly #loggedMs = new Map<string, number>();

  constructor(context: TrustContext, file: IdentityFile) {
    this.#context = context;
    this.#sealer = new Sealer(file.first);
    this.#keyrings = new Keyrings(context, file, this.#sealer);
    context.link.guard = new MessageGuard(context, this.#sealer, {
      rejected: (subject, rejection) => this.#rejected(subject, rejection),
      withheld: (subject, rejection) => this.#withheld(subject, rejection),
      askedFor: (version) => this.#keyrings.askedFor(version),
    });
  }

  get principal(): Principal {
    return this.#sealer.identity.certificate.principal;
  }

  get directory(): KeyDirectory {
    return this.#sealer.identity.directory;
  }

  /** Reads the newest key directory. With an outdated one, the process might send in plaintext what is now confidential. */
  async join(patienceMs: number): Promise<void> {
    await retrying(() => this.#keyrings.read(), {
      when: (error) => !isMeshError(error, "UNAUTHORIZED"),
      forMs: patienceMs,
      pause: PAUSE_MS,
    });
    const { verifier, certificate } = this.#sealer.identity;
    const lapse = verifier.lapse(certificate, Date.now());
    if (lapse) throw this.#ended(lapse);
  }

  sign(purpose: string, bytes: Uint8Array): Uint8Array {
    return this.#sealer.identity.sign(purpose, bytes);
  }

  encryptLike(subject: string, bytes: Uint8Array): Encrypted | undefined {
    const channel = this.#sealer.channels.of(subject);
    if (channel?.rule.protection !== "confidential") return undefined;
    return this.encrypt(channel.scope, bytes);
  }

  encrypt(scope: string, bytes: Uint8Array): Encrypted {
    const epoch = this.directory.epochs.findLastIndex((from) => from <= Date.now());
    return { scope, epoch, boxed: box(this.#copyKey(scope, epoch), COPY, bytes) };
  }

  decrypt({ scope, epoch, boxed }: Encrypted): Uint8Array {
    return unbox(this.#copyKey(scope, epoch), COPY, boxed);
  }

  #copyKey(scope: string, epoch: number): Uint8Array {
    const key = this.#sealer.identity.key(scope, epoch);
    if (key) return derive(key, COPY);
    throw new MeshError("UNAUTHORIZED", `Role ${this.principal.role} has no key for ${scope}.`);
  }

  onRejected(listener: (rejected: Rejected) => void): void {
    this.#listeners.add(listener);
  }

  connectionRestored(): void {
    this.#sealer.restart();
    this.#keyrings.refresh();
  }

  close(): void {
    this.#keyrings.close();
  }

  #rejected(subject: string, rejection: Rejection): void {
    const { reason, principal } = rejection;
    const rejected: Rejected = {
      reason,
      subject,
      principal,
      get error() {
        return rejection.toError(`A message on ${subject}`);
      },
    };
    for (const listener of this.#listeners) listener(rejected);
    if (nowMs() < (this.#loggedMs.get(reason) ?? -Infinity) + LOG_PERIOD_MS) return;
    this.#loggedMs.set(reason, nowMs());
    this.#context.log.warn({ err: rejected.error }, "a message is not trusted");
  }

  #withheld(subject: string, rejection: Rejection): void {
    const { link } = this.#context;
    const ended = rejection.reason === "expired" || rejection.reason === "revoked";
    const unreported = link.refusals.withheld(subject, ended ? this.#ended(rejection) : undefined);
    if (unreported) link.reportError(unreported);
  }

  #ended({ reason }: Rejection): MeshError {
    const { name, role } = this.principal;
    const how = reason === "expired" ? "has expired" : "is revoked or retired";
    const text = `This identity of ${name} ${how}. Issue another one: plexus auth issue ${name} --role ${role}`;
    return new MeshError("UNAUTHORIZED", text, { details: { reason } });
  }
}
