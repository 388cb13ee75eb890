import { outputText, type Attachment, type MessageEntry } from "@plexus/core";
import { plainParts } from "../log/protocol/draft-pieces.ts";
import { urlOf, type Call, type Json, type NeutralMessage, type Step } from "./neutral-message.ts";
import { checkMark } from "./check-marks.ts";

/** Writes the AI SDK's `UIMessage`s. */
export function toUi(said: NeutralMessage): Json[] {
  const { id, role } = said;
  if (role === "assistant") {
    const parts = answerParts(said.steps);
    const written = said.steps.flatMap(({ calls }) => calls.flatMap((call) => call.written ?? []));
    const metadata = written.reduce(
      (all, one) => ("messageMetadata" in one ? { ...Object(all), ...one.messageMetadata } : all),
      said.metadata,
    );
    return parts.length === 0 ? [] : [{ id, role, parts, ...field(metadata) }];
  }
  const mark = checkMark(role === "user" ? said.forModel : undefined);
  const parts = userParts(said).map((part) => ("data" in part ? part : Object.assign(part, mark)));
  return [{ id, role, parts, ...field(said.metadata) }];
}

/** The parts of a user's message, in the order in which they were sent. */
export function userParts({
  text,
  attachments = [],
  parts,
}: {
  readonly text: string;
  readonly attachments?: readonly Attachment[];
  readonly parts?: MessageEntry["parts"];
}): { type: string }[] {
  const files = attachments.map(filePart);
  const texts = text === "" ? [] : [{ type: "text", text }];
  return (
    parts?.map((part) => (part.type === "file" ? files.shift()! : Object.assign({}, part))) ?? [
      ...files,
      ...texts,
    ]
  );
}

function filePart(file: Attachment) {
  const { mediaType, name } = file;
  return { type: "file", mediaType, url: urlOf(file), ...(name && { filename: name }) };
}

function field(metadata: unknown): Json {
  return metadata === undefined ? {} : { metadata };
}

function answerParts(steps: readonly Step[]): object[] {
  /** A data part replaces the earlier one of its type and id. Each other part has a key of its own. */
  const all = new Map<unknown, object>();
  const add = (part: { readonly type: string; readonly id?: string }) => {
    const isNamed = part.type.startsWith("data-") && part.id !== undefined;
    all.set(isNamed ? JSON.stringify([part.type, part.id]) : all.size, part);
  };
  // The result of a provider's call may come in a later step.
  const results = new Map(
    steps
      .flatMap(({ parts = [] }) => parts.filter((one) => one.type === "provider-result"))
      .map((one) => [one.id, one]),
  );
  for (const step of steps) {
    add({ type: "step-start" });
    let at = 0;
    for (const part of step.parts ?? plainParts(step.text, step.calls)) {
      if (part.type === "text") {
        const { length, ...rest } = part;
        const text = { ...rest, text: step.text.slice(at, (at += length)) };
        add({ ...text, ...(step.isWithheld && checkMark(null)) });
      } else if (part.type === "call") {
        const { type: _, index, ...labels } = part;
        add(callPart(step.calls[index]!, labels));
      } else if (part.type === "provider-call") {
        const { type: _, id, name, input, ...labels } = part;
        const result = results.get(id);
        const state = result ? (result.failed ? "failed" : "done") : "open";
        const call = { id, name, input, output: result?.output, state } as const;
        add(callPart(call, { ...labels, providerExecuted: true }));
      } else if (part.type !== "provider-result") add(part);
    }
    for (const part of step.calls.flatMap(({ written = [] }) => written))
      if (part.type !== "message-metadata") add(part);
  }
  return [...all.values()];
}

function callPart(call: Call, { dynamic, ...fields }: Json) {
  const { id, name, input, output, state, approval } = call;
  const kind = dynamic ? { type: "dynamic-tool", toolName: name } : { type: `tool-${name}` };
  const results = {
    done: () => ({ state: "output-available", output: output ?? null }),
    failed: () => ({ state: "output-error", errorText: outputText({ name, output }) }),
    open: () => ({ state: approval ? "approval-responded" : "input-available" }),
  };
  const result = approval?.approved === false ? { state: "output-denied" } : results[state]();
  const mark = checkMark(call.forModel, "callProviderMetadata");
  return {
    ...kind,
    toolCallId: id,
    input,
    ...fields,
    ...mark,
    ...result,
    ...(approval && { approval }),
  };
}
