import { randomBytes } from "node:crypto";
import { MeshError, fromJson, ignoring, quote } from "@plexus/core";
import type { Mesh, TaskEvent } from "@plexus/mesh";
import { remoteGraph } from "@plexus/workflow";
import { z } from "zod";
import { offerOf } from "../../facade/offer.ts";
import { checkedInput, learn } from "./contract.ts";

export const trial = z.object({
  name: z.string().max(200),
  capability: z.string().max(200),
  input: z.unknown().optional(),
  /** The key, when calling an entity. */
  key: z.string().optional(),
  asTask: z.boolean().optional(),
  /** A conversation, instead of an input. */
  messages: z
    .array(z.object({ role: z.enum(["user", "assistant"]), content: z.string() }))
    .optional(),
});
type PlaygroundCall = z.output<typeof trial>;

/** One update in the stream of a playground call. */
export interface Piece {
  readonly trace?: string;
  readonly task?: string;
  readonly thread?: string;
  readonly event?: TaskEvent;
  readonly chunk?: unknown;
  readonly result?: unknown;
  /** The run waits for a person. */
  readonly waits?: true;
}

/** How long the playground follows a task or a run. Both keep running after the browser tab closes. */
const FOLLOW = "1h";
const hex = (bytes: number): string => randomBytes(bytes).toString("hex");

/** Calls a capability in a new trace, which is recorded regardless of the sampling rate. */
export async function* runPlaygroundCall(
  mesh: Mesh,
  asked: PlaygroundCall,
  signal: AbortSignal,
): AsyncGenerator<Piece> {
  const pieces = perform(mesh, await learn(mesh, asked.name), asked, signal);
  const start = { name: `playground ${asked.name}.${asked.capability}` };
  const span = mesh.traces.enter(start, `00-${hex(16)}-${hex(8)}-01`, (opened) => opened);
  if (!span) {
    yield* pieces;
    return;
  }
  try {
    yield { trace: span.traceId };
    yield* { [Symbol.asyncIterator]: () => ({ next: () => span.run(() => pieces.next()) }) };
  } catch (error) {
    span.fail(error);
    throw error;
  } finally {
    span.end();
    await pieces.return(undefined);
  }
}

async function* perform(
  mesh: Mesh,
  { report, textCapabilities, contract }: Awaited<ReturnType<typeof learn>>,
  { name, capability, input, key, asTask, messages }: PlaygroundCall,
  signal: AbortSignal,
): AsyncGenerator<Piece> {
  const target = `${name}.${capability}`;
  if (!Object.hasOwn(contract.capabilities, capability))
    throw new MeshError("NO_CAPABILITY", `${name} has no ${quote(capability)}. Reload the page.`);
  if (contract.graph) {
    const thread = `playground-${hex(6)}`;
    const given = fromJson(contract.capabilities[capability]!.input, input ?? {});
    yield { thread };
    const run = await remoteGraph(mesh, contract.graph).invoke(given, {
      thread,
      timeout: FOLLOW,
      detach: signal,
    });
    yield run.status === "completed" ? { result: run.output } : { waits: true };
    return;
  }
  // `offerOf` throws if the role may use none of the agent's capabilities.
  const offer = await offerOf(mesh, report).catch(ignoring("INVALID_CONTRACT"));
  const usable = offer?.described.capabilities[capability];
  if (!offer || !usable)
    throw new MeshError(
      "UNAUTHORIZED",
      `The gateway's role may not use ${target}. Add it to the role's calls or submits.`,
    );
  const { agent } = offer;
  const options = { signal, detached: true };

  if (messages) {
    const textCapability = textCapabilities.find((one) => one.capability === capability);
    if (!textCapability || !agent)
      throw new MeshError("INVALID_INPUT", `${target} does not stream text. Send it an input.`);
    const stream = agent.stream(capability, textCapability.inputOf(messages), options);
    for await (const chunk of stream) yield { chunk: textCapability.ofChunk!(chunk) };
    yield { result: textCapability.ofOutput?.(await stream.result) ?? "" };
  } else if (agent && asTask) {
    checkedInput(usable.input, input);
    const task = await agent.submit(capability, input, {});
    yield { task: task.id };
    for await (const event of task.events({ signal, timeout: FOLLOW })) yield { event };
    yield { result: (await task.result({ signal })) ?? null };
  } else if (agent && usable.streaming) {
    const stream = agent.stream(capability, input, options);
    for await (const chunk of stream) yield { chunk: chunk ?? null };
    yield { result: (await stream.result) ?? null };
  } else {
    yield {
      result: (await offer.call(capability, agent ? input : { key, input }, options)) ?? null,
    };
  }
}
