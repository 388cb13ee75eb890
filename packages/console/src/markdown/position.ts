/** Replaces `unist-util-stringify-position`, which the parser uses only in its internal errors. */
export const stringifyPosition = (position: unknown): string => JSON.stringify(position);
