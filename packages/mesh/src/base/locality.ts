import { MeshError, Nearness, quote, type Locality } from "@plexus/core";
import { fromEnvironment, wrongVariable } from "./environment.ts";

// Allows 253 characters, the longest name of a Kubernetes node.
const LABEL = /^[A-Za-z0-9][\w.+-]{0,252}$/;
const TAKES = "1 to 253 of the characters A-Z a-z 0-9 . _ + -, the first a letter or digit";

/** Returns `given` if it is a valid label for a zone, host or version. Otherwise throws `INVALID_INPUT`. */
export function validateLabel(what: string, given: string): string {
  if (typeof given === "string" && LABEL.test(given)) return given;
  throw new MeshError("INVALID_INPUT", `${what} is ${quote(given)}; it must be ${TAKES}.`);
}

/** Reads a label from an environment variable, if the variable is set. Throws `INVALID_INPUT` for an invalid label. */
export function labelFrom(variable: string): string | undefined {
  const text = fromEnvironment(variable);
  if (text === undefined || LABEL.test(text)) return text;
  throw wrongVariable(variable, text, TAKES);
}

/** Returns this process's zone and host from the options or the environment, or undefined if unset. Throws `INVALID_INPUT`. */
export function localityFrom(given: Locality): Locality | undefined {
  const zone =
    given.zone === undefined ? labelFrom("PLEXUS_ZONE") : validateLabel("zone", given.zone);
  const host =
    given.host === undefined ? labelFrom("PLEXUS_HOST") : validateLabel("host", given.host);
  return (zone ?? host) ? { ...(zone && { zone }), ...(host && { host }) } : undefined;
}

/** The zone and host of this process, and the statistics of its calls to near and far instances. */
export class LocalityStats {
  readonly here: Locality;
  readonly #nearness = new Map<string, readonly Nearness[]>();

  constructor(here: Locality) {
    this.here = here;
  }

  /** Returns two trackers of calls to near and far instances: for the canary and for other versions. A capability's clients share them. */
  nearness(agent: string, capability: string): readonly Nearness[] {
    const create = () => [new Nearness(this.here), new Nearness(this.here)];
    return this.#nearness.getOrInsertComputed(`${agent}.${capability}`, create);
  }
}
