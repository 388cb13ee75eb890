import { signal } from "@preact/signals";
import type { Output } from "./api.ts";

/** The halts that are in force. The frame keeps them current for all pages. */
export const halts = signal<Output<"notice">["halts"]>([]);

/** True if a halt covers the capability, or without one the whole agent, or without that the mesh. */
export function isHalted(agent: string | undefined, capability?: string): boolean {
  return halts.value.some(
    (halt) => (halt.agent ?? agent) === agent && (halt.capability ?? capability) === capability,
  );
}
