import {
  MeshError,
  ONLY_SPENDS,
  ruleOf,
  keyScopeOf,
  stronger,
  type KeyDirectory,
  type Principal,
  type Protected,
  type RejectionReason,
} from "@plexus/core";

/** A message that this process has rejected as untrusted. */
export interface Rejected {
  readonly reason: RejectionReason;
  readonly subject: string;
  /** The message's signer, if the signature was verified. */
  readonly principal: string | undefined;
  readonly error: MeshError;
}

/** Bytes that only the readers of a protection scope can decrypt. @internal */
export interface Encrypted {
  readonly scope: string;
  readonly epoch: number;
  readonly boxed: Uint8Array;
}

/** The signing and verification services of a process with an identity. */
export interface Trust {
  readonly principal: Principal;
  /** The newest key directory that this process knows. */
  readonly directory: KeyDirectory;
  /** Signs bytes. The proof includes the time and the certificate, and core's `Verifier` can check it. */
  sign(purpose: string, bytes: Uint8Array): Uint8Array;
  /** @internal Encrypts a copy of a message for the readers of its subject. Undefined if the subject is not confidential. */
  encryptLike(subject: string, bytes: Uint8Array): Encrypted | undefined;
  /** @internal Encrypts bytes for the readers of a scope. Throws `UNAUTHORIZED` if this role lacks the key. */
  encrypt(scope: string, bytes: Uint8Array): Encrypted;
  /** @internal Throws `UNAUTHORIZED` if this role lacks the key. */
  decrypt(encrypted: Encrypted): Uint8Array;
  onRejected(listener: (rejected: Rejected) => void): void;
}

/** True if this process's role has `models: { budgets }`, which lets it spend from model budgets but not set or release them. */
export function onlySpends(trust: Trust | undefined): boolean {
  return trust?.directory.roles[trust.principal.role]?.[ONLY_SPENDS] !== undefined;
}

/** True if an agent or entity is confidential by its own contract, or by a partner's in a role. */
export function isConfidential(
  trust: Trust | undefined,
  { name, protection }: Protected & { readonly name: string },
): boolean {
  const hides = (scope: string) =>
    trust !== undefined && ruleOf(trust.directory, scope).protection === "confidential";
  return protection === "confidential" || (hides(`agent:${name}`) && !hides("*"));
}

/** Throws `UNAUTHORIZED` unless a contract's messages get the protection that it declares. Also sets `usesForgettable`. */
export function assertProtection(
  session: { readonly trust: Trust | undefined; usesForgettable?: boolean },
  contract: Protected & {
    readonly kind: string;
    readonly name: string;
    readonly forgettable?: boolean;
  },
): void {
  if (contract?.forgettable) session.usesForgettable = true;
  const wanted = contract?.protection;
  if (wanted === undefined) return;
  const { trust } = session;
  const given =
    trust === undefined ? "none" : ruleOf(trust.directory, keyScopeOf(contract)).protection;
  if (stronger(given, wanted) === given) return;
  const why =
    trust === undefined
      ? "this process has no identity. Name one in PLEXUS_CREDS or PLEXUS_IDENTITY, or run plexus dev --secure"
      : `the mesh's key directory says ${given}. Tell the authority of a role with this contract: plexus auth role add <file>`;
  throw new MeshError(
    "UNAUTHORIZED",
    `The ${contract.kind} ${contract.name} is ${wanted}, but ${why}.`,
  );
}
