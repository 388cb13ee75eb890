import { MeshError, quote } from "../../base/errors.ts";

function strictness(): "0" | "1" | "inputs" {
  const setting = process.env["PLEXUS_STRICT_REPLAY"] || "0";
  if (setting === "0" || setting === "1" || setting === "inputs") return setting;
  const text = `PLEXUS_STRICT_REPLAY is 0, 1 or inputs, not ${quote(setting)}.`;
  throw new MeshError("INVALID_CONTRACT", text);
}

/** Whether a replay also stops where parallel loops may be either independent or the workers of a pool. */
export const isStrict = (): boolean => strictness() !== "0";

/** Whether every execution refuses to repeat an effect's name without an input. */
export const demandsInputs = (): boolean => strictness() === "inputs";
