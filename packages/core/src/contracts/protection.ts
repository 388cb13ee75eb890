import { MeshError, quote } from "../base/errors.ts";

/** From the weakest to the strongest. Confidential messages are signed as well. */
export const PROTECTIONS = ["none", "signed", "confidential"] as const;

/** What a message is safe from on its way, and in the broker's streams. */
export type Protection = (typeof PROTECTIONS)[number];

/** A contract, or its declaration. */
export interface Protected {
  /** The least that its messages get, whatever the mesh's policy. A process that cannot give it refuses to use the contract. */
  readonly protection?: Protection;
}

export function stronger(a: Protection, b: Protection): Protection {
  return PROTECTIONS.indexOf(a) >= PROTECTIONS.indexOf(b) ? a : b;
}

/** The protection that a declaration names, to be spread into its contract. Throws `INVALID_CONTRACT`. */
export function protectionIn(of: string, { protection }: Protected): Protected {
  if (protection === undefined) return {};
  if (PROTECTIONS.includes(protection)) return { protection };
  const text = `${of}: protection is none, signed or confidential, not ${quote(protection)}.`;
  throw new MeshError("INVALID_CONTRACT", text);
}
