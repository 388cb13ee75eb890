import { KINDS, MeshError, TAKES_PARTS, toMeshError, type Envelope } from "@plexus/core";
import { validateKey } from "../../base/key.ts";
import { sendAnswer } from "../../runtime/reply.ts";
import type { PartitionContext, PartitionMaker } from "./hosted-partition.ts";

/** Answers the control verb `state`, whose payload is a key, and a sequence or a time. Never rejects. */
export async function answerState(
  host: PartitionContext,
  maker: PartitionMaker,
  envelope: Envelope,
  reply: string | undefined,
): Promise<void> {
  const { services, instance, contract } = host;
  const takesParts = envelope.load >= TAKES_PARTS;
  const answer = { id: envelope.id, name: envelope.name, reply, takesParts };
  try {
    if (maker.stateAt === undefined) {
      throw new MeshError("NO_CAPABILITY", `${contract.name} keeps no state of an entity.`);
    }
    const [key, at] = envelope.value as [string, number | Date];
    validateKey(key);
    const value = await maker.stateAt(host, key, at);
    sendAnswer(services.runtime, instance, 0, { ...answer, kind: KINDS.response, value });
  } catch (error) {
    const value = toMeshError(error).toJSON();
    sendAnswer(services.runtime, instance, 0, { ...answer, kind: KINDS.error, value });
  }
}
