import { failureFacts, isMeshError, type ErrorCode, type MeshError } from "@plexus/core";
import { note, oneLine, printJson } from "./output.ts";

/** The remedy for each error code whose message does not give one itself. */
const REMEDIES: Partial<Record<ErrorCode, string>> = {
  NO_AGENT: "`plexus agents ls` lists the live agents.",
  NO_CAPABILITY: "`plexus agents inspect <agent>` shows what it offers.",
  NO_TASK: "`plexus task ls` and `plexus dlq ls` show what there is.",
  NO_SCHEDULE: "`plexus schedule ls` shows what there is.",
  NO_SUBSCRIPTION: "`plexus topic lag` shows what there is.",
  NO_TOPIC: "`plexus topic ls` shows what there is.",
  NO_FILE: "`plexus workspace ls <workspace>` shows what there is.",
  INVALID_INPUT: "`plexus agents inspect <agent>` shows what it takes.",
  UNAUTHORIZED:
    "Log in as a user who has the permission: --creds, --nkey, or --user and --password.",
  INCOMPATIBLE_BROKER: "`plexus doctor` shows what the broker lacks.",
  TIMEOUT: "Wait longer with --timeout.",
  OVERLOADED: "Try again, or add replicas.",
};

/** The remedies for the `plexus workflow` commands. */
const OF_GRAPHS: Partial<Record<ErrorCode, string>> = {
  NO_AGENT: "`plexus workflow serve <file>` hosts the graphs of a file.",
  NO_RUN: "`plexus workflow ls` shows what there is.",
  TIMEOUT: "Wait longer with --timeout.",
  MESSAGE_TOO_LARGE:
    "A value may have 128 MiB. To read more, name the graph's file in place of its name.",
  GRAPH_CHANGED: "A migration says how a recorded state becomes one of the changed graph.",
  UNAUTHORIZED: REMEDIES.UNAUTHORIZED!,
  INCOMPATIBLE_BROKER: REMEDIES.INCOMPATIBLE_BROKER!,
};

/** Reports why a command failed: one readable line on stderr, and its hints, or one JSON document on stdout. */
export function reportFailure(command: string, error: unknown, json: boolean): void {
  const { code, message, retryable } = describe(error);
  const facts = failureFacts(error);
  if (json) {
    printJson({ ...facts.jsonFields, error: { code, message, retryable } });
    return;
  }
  // The remedy for `INVALID_INPUT` points to an agent's contract, so it fits only `call` and `task submit`.
  const said = code === "INVALID_INPUT" && !/^plexus (call|task submit)\b/.test(command);
  const remedies = command.startsWith("plexus workflow") ? OF_GRAPHS : REMEDIES;
  const complete = said || isAboutToken(error) || isAboutCertificate(message);
  const usual =
    isMeshError(error) && !complete && !isOfRun(error) ? remedies[error.code] : undefined;
  const remedy = facts.remedy || usual;
  const sentence = /[.!?]$/.test(message) ? message : `${message}.`;
  const text = remedy === undefined ? message : `${sentence} ${remedy}`;
  note(`${command}: ${code}: ${oneLine(text)}`);
  for (const line of facts.hints ?? []) note(line);
}

/** Whether the broker refuses or demands a client certificate. The message then has the remedy, and a password would not help. */
export function isAboutCertificate(message: string): boolean {
  return message.includes("client certificate");
}

/** Whether the error is about a refused session token, and not about this command's login. */
function isAboutToken(error: unknown): boolean {
  return isMeshError(error, "UNAUTHORIZED") && "token" in Object(error.details);
}

/** Whether the error is the failure of a workflow's node, and not of this command. */
export function isOfRun({ details }: MeshError): boolean {
  return typeof details === "object" && details !== null && "run" in details;
}

function describe(error: unknown): { code: string; message: string; retryable: boolean } {
  if (isMeshError(error)) return error;
  if (!(error instanceof Error))
    return { code: "FAILED", message: String(error), retryable: false };
  const code = "code" in error && typeof error.code === "string" ? error.code : "FAILED";
  const message = error.message.replace(`${code}: `, ""); // system errors begin with their code
  return { code, message, retryable: false };
}
