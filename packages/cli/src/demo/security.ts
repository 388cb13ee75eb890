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

/** Adds `--secure` and `--protection` to a command. @param conflicts the options with which the command starts no broker */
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

/** The security settings that the flags ask for, or undefined for an open broker. */
export function securityOf(
  { secure, protection }: SecurityFlags,
  roles: readonly Role[],
): DemoSecurity | undefined {
  return (secure ?? protection) && { roles, protection: protection ?? "signed" };
}

/** Describes the security settings, for the header of a demo. */
export function describeSecurity({ protection }: DemoSecurity): string {
  const messages = { none: "not signed", signed: "signed", confidential: "signed and encrypted" };
  return `Secured: the broker lets each process do only what its role lists; messages are ${messages[protection]}.`;
}

/** A summary of the audit trail of a secured run. */
export interface DemoAudit {
  readonly entries: number;
  readonly intact: boolean;
  /** The first distinct refusals by the broker or a receiver, because a role lacked a right or a message was not trusted. */
  readonly refused: readonly string[];
}

/** Verifies the audit trail, and prints a summary. */
export async function reviewAudit(
  { audit }: Mesh,
  say: (line: string) => void,
): Promise<DemoAudit> {
  const { entries, intact, problems } = await audit.verify();
  const refused = new Set<string>();
  let early = 0; // refused bucket creations: a broker that restarts loses its in-memory buckets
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
