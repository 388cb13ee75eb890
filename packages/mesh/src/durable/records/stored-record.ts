import {
  MeshError,
  decodeRecorded,
  readFrame,
  type EffectRecord,
  type Envelope,
  type RecordOrigin,
} from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import type { PersonalKey } from "../../base/personal-key.ts";
import { Reference, isReference } from "../../data/blobs/reference.ts";

/** Decodes the message of an effect. `large` is set if its value is in the object store. */
export function decodeRecord(data: Uint8Array, key: PersonalKey | undefined) {
  const envelopes: Envelope[] = [];
  readFrame(data, (envelope) => void envelopes.push(envelope));
  const [result, origin] = envelopes;
  if (result === undefined) throw new MeshError("BAD_MESSAGE", "There is no envelope.");
  const decrypt = () => (key ? key.decrypt(result.payload) : result.payload);
  const clear = ifReadable(decrypt);
  const record: EffectRecord = {
    name: result.name,
    origin: origin?.value as RecordOrigin | undefined,
    value: () => decodeRecorded(clear ?? decrypt()),
  };
  if (clear === undefined || !isReference(clear)) return { record };
  return { record, large: { reference: clear, size: ifReadable(() => new Reference(clear).size) } };
}
