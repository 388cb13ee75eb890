import { isObject } from "./read-signs.ts";

/**
 * What this process knows of a failure, beyond what its error says. The facts are a private field
 * of the error, so they are not sent, stored, logged, printed or compared with it.
 */
export interface FailureFacts {
  /** One operation has failed, such as a call. A handler that lets it escape has decided nothing. */
  readonly isOfOperation?: true;
  /** The call that has ended with the error, if it is unsafe to repeat. */
  readonly unsafeCall?: UnsafeCall | undefined;
  /** The id of the task or turn that has failed for good with the error. */
  readonly failedTask?: string | undefined;
  /** The outage that a breaker or a check has declared the error to be. */
  readonly outage?: Outage;
  /** The `GivenTurn` of the work that fails with the error. Its callers must not get that turn. */
  readonly turn?: object;
  /**
   * Set if this process's own settings cause the error, as a refused API key does: for how many ms
   * the same call is certain to fail here.
   */
  readonly hostFaultMs?: number;
  /** The service of a forwarded handler has died during the work, or has not begun the work. */
  readonly service?: "died" | "away";
  /** The length of the `timeout` that has aborted an attempt with the error. */
  readonly expiredTimeoutMs?: number;
  /** The error stops the branches of an ended execution, so nobody has to handle it. */
  readonly stopsBranches?: true;
  /** The record of an effect of this execution does not fit the effect's schema. */
  readonly isMisfitRecord?: true;
  /** A run has failed with the error, and was not only kept from continuing. */
  readonly isOfFailedRun?: true;
  /** On the recorded form of a node's error: the `MeshError` itself, with its cause. */
  readonly original?: Error | undefined;
  /** How a model call of a framework's agent has failed. A retry would not fix a refusal. */
  readonly modelCall?: "transient" | "refused";
  /** A framework has raised the error. Without Plexus, nothing would retry its run either. */
  readonly isFinal?: true;
  /** A command prints this in place of the usual remedy for the error's code. */
  readonly remedy?: string;
  /** A command prints these next steps after the error. */
  readonly hints?: readonly string[] | undefined;
  /** A command with `--json` prints these fields before `error`. */
  readonly jsonFields?: Readonly<Record<string, unknown>>;
}

/** A call that may have run, and whose capability is not idempotent. */
export interface UnsafeCall {
  /** For example `billing.debit`. */
  readonly capability: string;
  /** True if the caller's own signal has ended the call, and not a drain or a cancellation. */
  readonly wasAborted: boolean;
}

/** An error's statement that a service takes no requests for now. */
export interface Outage {
  /** The evidence, for people: `HTTP 503 from api.example`, or `ECONNREFUSED`. */
  readonly text: string;
  /** `trial` and `lone-failure` come from a breaker. A lone failure has followed a success. */
  readonly kind: "down" | "rate-limit" | "trial" | "lone-failure";
  /** The pause that the service has asked for, in ms. */
  readonly afterMs?: number;
  /** True if another process has met the outage, and has sent it with its error. */
  readonly received?: true;
  /** The name of the shared `breaker()` that has declared the outage. */
  readonly service?: string | undefined;
}

/** This constructor returns its argument, so a subclass defines its fields on that object. */
// oxlint-disable-next-line typescript/no-extraneous-class
class Existing {
  constructor(target: object) {
    return target;
  }
}

/** Unlike a property, a private field also fits on a user's frozen error, and no code can see it. */
class Known extends Existing {
  #facts: FailureFacts = {};

  /** The facts of any thrown value itself, without those of its causes. */
  static failureFacts(this: void, error: unknown): FailureFacts {
    return isObject(error) && #facts in error ? error.#facts : {};
  }

  /** Adds facts to a thrown value, and returns it. A value that is no object keeps none. */
  static withFacts<Thrown>(this: void, error: Thrown, facts: FailureFacts): Thrown {
    if (!isObject(error)) return error;
    try {
      const known = #facts in error ? error : new Known(error);
      known.#facts = { ...known.#facts, ...facts };
    } catch {
      // TC39 plans to refuse new private fields on frozen objects. The error must still get through.
    }
    return error;
  }
}

export const { failureFacts, withFacts } = Known;
