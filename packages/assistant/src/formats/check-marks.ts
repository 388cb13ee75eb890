import type { Json } from "./neutral-message.ts";

/*
 * A `UIMessage` has what the page shows. If a check or `toModelOutput` has kept that from the model, the part says what it reads instead.
 * The mark lies in the providers' metadata, which the AI SDK preserves when it validates messages.
 */

/** The fields that mark a part. There are none if `forModel` is undefined. */
export function checkMark(
  forModel: unknown,
  field: "providerMetadata" | "callProviderMetadata" = "providerMetadata",
): Json {
  return forModel === undefined ? {} : { [field]: { plexus: { forModel } } };
}

/** Reads the value of a part's {@link checkMark}. */
export function checkMarkIn(part: unknown): unknown {
  const { providerMetadata, callProviderMetadata } = Object(part) as Json;
  const { plexus } = Object(callProviderMetadata ?? providerMetadata) as Json;
  return (Object(plexus) as Json)["forModel"];
}
