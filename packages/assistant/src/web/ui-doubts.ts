import { MeshError } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { PageHistory } from "./ui-request.ts";

/*
 * Some requests are the same whether their page is up to date or not. A cleared page posts what a page posts that trims its requests.
 * An edit drops the later messages before it is posted, and with them any mark that the server could have put on them.
 */
const DOUBTS = {
  list: {
    refusal:
      "This page does not show the conversation as it is stored, so nothing was sent. Reload the page.",
    warning: "a chat page has posted another history than the model reads",
  },
  edit: {
    refusal:
      "This change could erase messages from another tab, so nothing was sent. Reload the page. To allow such changes, its developer can add followChat().",
    warning: "a chat page has replaced messages that it may never have shown",
  },
};

/** Handles a request that may come from an outdated page. Throws `CONFLICT` if the route refuses such requests. */
export type OnDoubt = (kind: keyof typeof DOUBTS) => void;

const warned = new WeakSet<Mesh>();

/** The error for a page whose list is not the conversation's current branch. */
export function outOfStep(kind: keyof typeof DOUBTS = "list"): MeshError {
  return new MeshError("CONFLICT", DOUBTS[kind].refusal, { retryable: false });
}

/** The error for a list that leaves messages out, from a page that does not say whether it has shown them. */
export function unexplainedCut(): MeshError {
  const text = `${DOUBTS.list.refusal} If the page edits or trims its messages, its developer can add followChat(), with a strict pageHistory on the route.`;
  return new MeshError("CONFLICT", text, { retryable: false });
}

/** A strict route refuses, and a route without the setting warns once. Undefined if the route need not look for such requests. */
export function doubtsOf(mesh: Mesh, history: PageHistory | undefined): OnDoubt | undefined {
  if (history !== "strict" && (history !== undefined || warned.has(mesh))) return undefined;
  return (kind) => {
    if (history === "strict") throw outOfStep(kind);
    if (warned.has(mesh)) return;
    warned.add(mesh);
    mesh.log.warn(
      {},
      `${DOUBTS[kind].warning}. Set pageHistory: "strict" to refuse such requests, or "recent" to accept them without this warning`,
    );
  };
}
