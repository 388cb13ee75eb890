import { MeshError } from "@plexus/core";

/** The error for options of the model layer that cannot work. */
export function invalid(message: string): MeshError {
  return new MeshError("INVALID_CONTRACT", message);
}
