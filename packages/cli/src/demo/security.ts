import { PROTECTIONS, type Protection, type Role } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { Option, type Command } from "commander";
import { oneLine } from "../terminal/output.ts";

const MOST_NAMED = 20;

/** The flags that {@link withSecurity} adds. */
export interface SecurityFlags {
  readonly secure?: true;
  readonly protection?: Protection;
}

/** How the broker of a demo is secured. */
export interface DemoSecurity {
  readonly roles: readonly Role[];
  readonly protection: Protection;
}

/** The command, with `--secure` and `--protection`. @param conflicts its options with which it has no broker of its own */
export function withSecurity(command: Command, conflicts: string[]): Command {
  const secure = new Option("--secure", "each process has credentials for its role and no other");
  const protection = new Option(
    "--protection <level>",
    "of messages; implies --secure (default: signed)",
  );
  return command
    .addOption(secure.conflicts(conflicts))
    .addOption(protection.choices(PROTECTIONS).conflicts(conflicts));
}

/** What the flags ask for; undefined: an open broker. */
export function securityOf(
  { secure, protection }: SecurityFlags,
  roles: readonly Role[],
): DemoSecurity | undefined {
  return (secure ?? protection) && { roles, protection: protection ?? "signed" };
}

/** For the head of a demo. */
export function securityInWords({ protection }: DemoSecurity): string {
  const messages = { none: "not signed", signed: "signed", confidential: "signed and encrypted" };
  return `Secured: the broker lets each process do only what its role lists; messages are ${messages[protection]}.`;
}

/** What the audit trail of a secured run says. */
export interface DemoAudit {
  readonly entries: number;
  readonly intact: boolean;
  /** The first kinds of things that the broker or a receiver has refused: a role lacks a right, or a message was not trusted. */
  readonly refused: readonly string[];
}

/** Verifies the trail, and says what it holds. */
export async function reviewAudit(
  { audit }: Mesh,
  say: (line: string) => void,
): Promise<DemoAudit> {
  const { entries, intact, problems } = await audit.verify();
  const refused = new Set<string>();
  let early = 0; // a broker that restarts loses its buckets in memory
  for await (const { actor, action, target } of audit.read({ outcome: "refused" })) {
    if (target.includes(".STREAM.CREATE.KV_")) early++;
    else if (refused.add(`${actor} ${action} ${target}`).size === MOST_NAMED) break;
  }
  const state = intact ? "intact" : `not intact (${problems[0]?.message})`;
  say(
    oneLine(
      `Audit trail: ${entries} signed entries, ${state}; refused: ${[...refused].join(", ") || "nothing"}.`,
    ),
  );
  if (early > 0)
    say(
      `Apart from that, processes asked for a bucket before the admin had created it again (${early} ×).`,
    );
  return { entries, intact, refused: [...refused] };
}
