/** Locates a file in a conversation's log. In the conversation's state, an attachment has this as `stored` instead of `data`. */
export interface FileReference {
  /** The file is in the entry at this position, or in the last snapshot before it. */
  readonly at: number;
  /** A digest that distinguishes the file from other files at that position. */
  readonly digest: string;
  readonly bytes: number;
  readonly tokens: { readonly likely: number; readonly most?: number };
}

/** Returns an attachment's reference, or undefined if the attachment has its `data` or a `url`. */
export function referenceOf(attachment: unknown): FileReference | undefined {
  const { data, url, stored } = Object(attachment) as Record<string, unknown>;
  return data === undefined && url === undefined
    ? (stored as FileReference | undefined)
    : undefined;
}
