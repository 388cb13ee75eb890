import { MeshError, type Duration } from "@plexus/core";
import type { IssuedToken, TokenSession } from "@plexus/mesh";
import { Command, Option } from "commander";
import {
  durationArgument,
  inspectMesh,
  meshCommand,
  repeatable,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import { readStandardInput } from "../arguments/read-text.ts";
import { note, oneLine, print, printJson } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";

interface TokenOptions extends MeshOptions {
  readonly scope?: string[];
  readonly subject?: string;
  readonly tenant?: string;
  readonly ttl?: Duration;
  readonly lifetime?: Duration;
}

/** `plexus token issue|verify|refresh|revoke|ls` */
export function tokenCommand(): Command {
  return new Command("token")
    .description("issue and revoke session tokens for people and outside callers")
    .addCommand(issueCommand())
    .addCommand(verifyCommand())
    .addCommand(refreshCommand())
    .addCommand(revokeCommand())
    .addCommand(listCommand());
}

function issueCommand(): Command {
  return meshCommand("issue", "begin a session, and print its tokens")
    .argument("<subject>", "the person or program that it is for")
    .addOption(scopeOption("what it allows, such as call:analyst.*").makeOptionMandatory())
    .option("--tenant <tenant>", "the customer to which the subject belongs")
    .option("--ttl <duration>", "how long each token is valid (default: 15m)", durationArgument)
    .option(
      "--lifetime <duration>",
      "how long it can be refreshed (default: 24h)",
      durationArgument,
    )
    .meshAction(async (mesh, subject: string, options: TokenOptions, signal: AbortSignal) => {
      const { scope: scopes = [], tenant, ttl, lifetime } = options;
      printIssued(
        await mesh.tokens.issue({ subject, tenant, scopes, ttl, lifetime, signal }),
        options,
      );
    });
}

function verifyCommand(): Command {
  return meshCommand("verify", "check the token on standard input, and show its session")
    .addOption(scopeOption("what it must allow"))
    .action(async (options: TokenOptions) => {
      const token = await readSecret();
      await inspectMesh(options, async (mesh, signal) => {
        const session = await mesh.tokens.verify(token, { scopes: options.scope, signal });
        if (options.json) printJson(session);
        else printSessions([session]);
      });
    });
}

function refreshCommand(): Command {
  return meshCommand("refresh", "trade the refresh token on standard input for new tokens")
    .addOption(scopeOption("keep only this scope"))
    .action(async (options: TokenOptions) => {
      const token = await readSecret();
      await inspectMesh(options, async (mesh, signal) => {
        printIssued(await mesh.tokens.refresh(token, { scopes: options.scope, signal }), options);
      });
    });
}

function revokeCommand(): Command {
  return meshCommand("revoke", "end a session, or all of a subject")
    .argument("[id]", "of the session")
    .option("--subject <subject>", "end all sessions of this subject")
    .action((id: string | undefined, options: TokenOptions) => {
      const { subject } = options;
      if ((id === undefined) === (subject === undefined)) {
        throw new MeshError("INVALID_INPUT", "Name either the id of a session or --subject.");
      }
      return inspectMesh(options, async (mesh, signal) => {
        const revoked = await mesh.tokens.revoke(id ?? { subject: subject! }, { signal });
        if (options.json) printJson({ revoked });
        else if (revoked.length === 0)
          print("No such session: nothing was revoked, except any webhooks that have outlived it.");
        else for (const one of revoked) print(`Revoked ${oneLine(one)}.`);
      });
    });
}

function listCommand(): Command {
  return meshCommand("ls", "list the sessions that have not ended")
    .option("--subject <subject>", "only those of this subject")
    .inspectAction(async (mesh, options: TokenOptions, signal: AbortSignal) => {
      const sessions = await mesh.tokens.list({ subject: options.subject, signal });
      if (options.json) printJson(sessions);
      else if (sessions.length === 0) print(`No sessions in mesh ${mesh.mesh}.`);
      else printSessions(sessions);
    });
}

function scopeOption(meaning: string): Option {
  return new Option("--scope <scope>", `${meaning}; may be repeated`).argParser(repeatable(String));
}

/** Reads a token from standard input. An argument would be visible to other users of the machine, and in the shell's history. */
async function readSecret(): Promise<string> {
  if (process.stdin.isTTY) note("Paste the token, then press Enter and Ctrl-D.");
  return (await readStandardInput()).trim();
}

function printIssued(issued: IssuedToken, { json }: MeshOptions): void {
  if (json) return printJson(issued);
  printSessions([issued]);
  print(`\ntoken          ${issued.token}\nrefresh token  ${issued.refreshToken}`);
  note("Copy them now: the mesh keeps only their hashes.");
}

function printSessions(sessions: readonly TokenSession[]): void {
  const rows = sessions.map(({ id, subject, tenant, scopes, expiresAt, endsAt }) =>
    [
      id,
      tenant ? `${subject} (${tenant})` : subject,
      scopes.join(" "),
      time(expiresAt),
      time(endsAt),
    ].map(oneLine),
  );
  printTable(["ID", "SUBJECT", "SCOPES", "EXPIRES", "ENDS"], rows, {
    wrap: ["SCOPES"],
    spare: ["ENDS"],
  });
}

function time(ms: number): string {
  return new Date(ms).toISOString().replace(/\.\d+/, "");
}
