import { MeshError, quote } from "../base/errors.ts";

/** The error of work whose numbered records cannot be matched to its handler's calls. */
export function doubtfulEffect(name: string): MeshError {
  const text = `This work has repeated ${quote(name)} without keys under Plexus 0.9.0 or earlier, and it is uncertain which record belongs to which call. Check what the calls have done. Then retry the work with code that names its effects as before, or discard it.`;
  return new MeshError("DOUBTFUL_EFFECT", text, { details: { effect: name } });
}

/** True for a failure whose dead letter holds the work's key, and which undoes nothing. */
export function isDoubtful({ code }: { readonly code: string }): boolean {
  return code === "DOUBTFUL_EFFECT";
}
