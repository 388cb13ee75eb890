import { MeshError, quote } from "../base/errors.ts";
import { escapeKey } from "../base/token.ts";
import { asserterFor } from "./declaration.ts";

/** The options that open a topic to programs outside Plexus. */
export interface OutsideTopic {
  /**
   * Makes each event one message of plain JSON on this NATS subject, which any client can publish and read: `shop.orders.{region}`. It has
   * the same parameters as the topic's name. With the wildcard `*` or `>`, the topic can only be read.
   */
  readonly subject?: string;
  /** An existing JetStream stream that stores `subject`. It makes the topic durable. Plexus never changes the stream's settings. */
  readonly stream?: string;
}

// Brokers' configurations and permission templates give a meaning to quotes and braces, and reply subjects give one to `^`.
const LITERAL = /^[^\s\p{C}.*>^{}"\\]{1,255}$/u;
const PARAMETER = /^\{[\w$]+\}$/;

/** Extracts `subject` and `stream` from a topic's declaration. Throws `INVALID_CONTRACT`. */
export function outsideIn(name: string, { subject, stream }: OutsideTopic): OutsideTopic {
  const problem = outsideProblem(name, subject, stream);
  asserterFor(`Topic ${name}:`)(problem === undefined, problem ?? "");
  return { ...(subject && { subject }), ...(stream && { stream }) };
}

/** Returns the problem with a topic's `subject` and `stream`, if there is one. */
export function outsideProblem(
  name: string,
  subject: unknown,
  stream: unknown,
): string | undefined {
  if (subject === undefined)
    return stream === undefined
      ? undefined
      : "stream needs subject, which selects the stream's events";
  if (stream !== undefined && !(typeof stream === "string" && LITERAL.test(stream)))
    return `stream ${quote(stream)} is not the name of a stream`;
  const parts = typeof subject === "string" ? subject.replace(/\.>$/, "").split(".") : [""];
  if (
    !LITERAL.test(parts[0]!) ||
    !parts.every((one) => one === "*" || LITERAL.test(one) || PARAMETER.test(one))
  )
    return `subject ${quote(subject)} must be a NATS subject that begins with a fixed word, such as "shop.orders.{region}"`;
  if (/^(\$|_INBOX)/.test(parts[0]!))
    return "subjects that begin with $ or _INBOX belong to NATS itself";
  if (parametersIn(parts) === parametersIn(name.split("."))) return undefined;
  return `subject ${quote(subject)} must have the same {parameters} as the name. Write * for a part that does not matter`;
}

function parametersIn(parts: readonly string[]): string {
  return parts
    .filter((part) => PARAMETER.test(part))
    .toSorted()
    .join();
}

/** A parameter's value in the subject of a JSON topic: as it is if it can be one token, and else escaped. */
export function outsideToken(value: string): string {
  return LITERAL.test(value) ? value : escapeKey(value);
}

/**
 * The whole NATS subject for a subject part of a topic, such as that of `topicPattern`. Throws `INVALID_CONTRACT` if a JSON topic lies among
 * the mesh's own subjects.
 */
export function brokerSubject(
  mesh: string,
  topic: OutsideTopic & { readonly name: string },
  part: string,
): string {
  if (topic.subject === undefined) return `${mesh}.evt.${part}`;
  if (!part.startsWith(`${mesh}.`)) return part;
  const text = `Topic ${topic.name}: subject ${topic.subject} lies among the subjects of mesh ${mesh}. Begin it with another word, or rename the mesh.`;
  throw new MeshError("INVALID_CONTRACT", text);
}
