import { MeshError, quote } from "./errors.ts";

/** The behaviors that `defaults` selects. The code gets these, and never compares a version. */
export interface Policies {
  /**
   * A handler that only waits for a person leaves a draining host at once, and so does work whose
   * host cannot use its model. A wait for a task or a run ends before events expire behind it.
   * `retry` of a test's context reads its error.
   */
  readonly freesWaitingHandlers: boolean;
  /** All stored work asks a changed question again, and also for another schema or recipient. */
  readonly asksChangedQuestions: boolean;
  /** An `update` of a state keeps the stored fields that this process's schema does not know. */
  readonly keepsUnknownFields: boolean;
  /** Work becomes a dead letter instead of repeating a call that may have run and is not idempotent. */
  readonly givesUpUnsafeCalls: boolean;
  /**
   * A stored command that states no `retry` is retried after an unclear failure, as an event is.
   * Further errors of clients state an outage, and the models' proxy answers 503 during one.
   */
  readonly readsMoreFailures: boolean;
}

/** A release whose defaults a process can ask for. Every later release keeps their meaning. */
export type DefaultsVersion = "0.8" | "0.9";

export const DEFAULTS_VERSIONS: readonly DefaultsVersion[] = ["0.8", "0.9"];

const POLICIES: Record<DefaultsVersion, Policies> = {
  "0.8": {
    freesWaitingHandlers: false,
    asksChangedQuestions: false,
    keepsUnknownFields: false,
    givesUpUnsafeCalls: false,
    readsMoreFailures: false,
  },
  "0.9": {
    freesWaitingHandlers: true,
    asksChangedQuestions: true,
    keepsUnknownFields: true,
    givesUpUnsafeCalls: true,
    readsMoreFailures: true,
  },
};

/** The defaults of a program that names none. */
export const UNNAMED_DEFAULTS: DefaultsVersion = "0.8";

/** Returns the version, or throws `INVALID_INPUT`. @param source the option or variable that gave it */
function checkDefaults(source: string, given: unknown): DefaultsVersion {
  const version = DEFAULTS_VERSIONS.find((one) => one === given);
  if (version) return version;
  const known = DEFAULTS_VERSIONS.map(quote).join(" or ");
  throw new MeshError(
    "INVALID_INPUT",
    `${source} is ${quote(given)}, but this release of Plexus knows only the string ${known}.`,
  );
}

/** The version that an option names, or else PLEXUS_DEFAULTS. Throws `INVALID_INPUT`. */
export function defaultsFrom(given: unknown): DefaultsVersion {
  if (given !== undefined) return checkDefaults("defaults", given);
  return checkDefaults("PLEXUS_DEFAULTS", process.env["PLEXUS_DEFAULTS"] || UNNAMED_DEFAULTS);
}

export function policiesOf(version: DefaultsVersion): Policies {
  return POLICIES[version];
}
