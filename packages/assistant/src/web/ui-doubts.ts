import { MeshError } from "@plexus/core";

/*
 * Some requests are the same whether their page is up to date or not. A cleared page posts what a page posts that trims its requests.
 * An edit drops the later messages before it is posted, and with them any mark that the server could have put on them.
 */
const REFUSALS = {
  list: "This page does not show the conversation as it is stored, so nothing was sent. Reload the page.",
  edit: "This change could erase messages from another tab, so nothing was sent. Reload the page. To allow such changes, its developer can add followChat().",
};

/** The error for a page whose list is not the conversation's current branch. */
export function outOfStep(kind: keyof typeof REFUSALS = "list"): MeshError {
  return new MeshError("CONFLICT", REFUSALS[kind], { retryable: false });
}

/** The error for a list that leaves messages out, from a page that does not say whether it has shown them. */
export function unexplainedCut(): MeshError {
  const text = `${REFUSALS.list} If the page edits or trims its messages, its developer can add followChat(), or post only { id, message }.`;
  return new MeshError("CONFLICT", text, { retryable: false });
}
