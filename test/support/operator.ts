import { NO_LIMITS, createSeed, credentialsText, readSeed, signJwt } from "@plexus/mesh/accounts";

/** A broker in operator mode, as managed NATS is, and the credentials of its users. */
export interface Operator {
  /** For `startBroker({ config })`. */
  readonly config: Record<string, unknown>;
  /** Contents of a `.creds` file as `nsc` writes it. */
  user(name: string, options?: UserOptions): string;
}

interface UserOptions {
  /** From now on. */
  readonly expiresInS?: number;
  readonly permissions?: { readonly pub?: object; readonly sub?: object; readonly resp?: object };
}

/** Makes an operator that is not Plexus' own, and an account that may use JetStream. @param limits of that account */
export function createOperator(limits: object = {}): Operator {
  const operator = readSeed(createSeed("operator"), "operator");
  const system = readSeed(createSeed("account"), "account").publicKey;
  const account = readSeed(createSeed("account"), "account");
  const accountJwt = (sub: string, name: string, more: object): string =>
    signJwt(
      operator,
      { sub, name },
      { type: "account", limits: { ...NO_LIMITS.account, ...more } },
    );
  return {
    config: {
      operator: signJwt(
        operator,
        { sub: operator.publicKey, name: "synthetic" },
        { type: "operator" },
      ),
      system_account: system,
      resolver: "MEMORY",
      resolver_preload: {
        [system]: accountJwt(system, "SYS", {}),
        [account.publicKey]: accountJwt(account.publicKey, "APP", {
          ...NO_LIMITS.storage,
          ...limits,
        }),
      },
    },
    user(name, { expiresInS, permissions = {} } = {}) {
      const seed = createSeed("user");
      const exp =
        expiresInS === undefined ? undefined : Math.floor(Date.now() / 1_000) + expiresInS;
      const nats = { type: "user", ...permissions, ...NO_LIMITS.user };
      return credentialsText(
        signJwt(account, { sub: readSeed(seed).publicKey, name, exp }, nats),
        seed,
      );
    },
  };
}
