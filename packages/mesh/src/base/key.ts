import { MeshError } from "@plexus/core";

const MAX_KEY = 1_024;

/** Returns the key if it is well-formed text of up to 1,024 characters. Otherwise throws `INVALID_INPUT`. */
export function validateKey(key: string): string {
  if (typeof key === "string" && key.length <= MAX_KEY && key.isWellFormed()) return key;
  throw new MeshError("INVALID_INPUT", `A key is a text of at most ${MAX_KEY} characters.`);
}

/** Validates and returns an `about` option, which is the id of a person. Throws `INVALID_INPUT`. */
export function aboutWhom(about: string): string {
  if (validateKey(about) === "") throw new MeshError("INVALID_INPUT", "about is empty.");
  return about;
}
