import { isDeepStrictEqual } from "node:util";
import { defined, toMs, withFacts, type Duration } from "@plexus/core";
import { parseSize } from "@plexus/mesh/accounts";
import type { AuthorityPolicy, State } from "@plexus/ops";
import { InvalidArgumentError, Option, type Command } from "commander";
import { durationArgument, nameArgument } from "../arguments/mesh-options.ts";
import { timeArgument } from "../arguments/time-argument.ts";
import { formatBytes } from "../terminal/bytes.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { print, printJson } from "../terminal/output.ts";
import { enforce, explained } from "./enforce.ts";
import { folderCommand, openAuthority, stewardOf, type AuthOptions } from "./options.ts";

export interface PolicyOptions extends AuthOptions, Omit<AuthorityPolicy, "skewMs"> {
  readonly clockSkew?: Duration;
}

/** `plexus auth policy` */
export function policyCommand(): Command {
  return withPolicy(folderCommand("policy", "show or change how the mesh is protected"))
    .option("--force", "end the isolation of agents, whose stored data is then out of reach")
    .action(async (options: PolicyOptions & { force?: true }) => {
      const authority = openAuthority(options);
      const policy = policyFrom(options);
      const before = authority.folder.load();
      if (Object.keys(policy).length === 0) {
        return options.json
          ? printJson({ ...policyFacts(before), inForce: before.inForce })
          : print(policyText(before));
      }
      const moves =
        policy.isolated !== undefined &&
        !isDeepStrictEqual(policy.isolated, before.trust.directory.isolated);
      if (
        before.servers &&
        !options.force &&
        endsIsolation(before.trust.directory.isolated, policy.isolated)
      ) {
        throw new UsageError(
          "What isolated agents have stored does not move back to the shared streams. --force leaves it behind.",
        );
      }
      // A policy change needs the broker: processes that had not heard of it would store data that readers then refuse.
      // A new limit must not wait for streams, since it may be the way out of a full account.
      if (before.servers && Object.keys(policy).some((key) => key !== "maxFile")) {
        await using steward = stewardOf(authority, options);
        await steward.prepare(policy).catch((error: unknown) => {
          throw withFacts(explained(authority, error), { hints: ["The policy is as it was."] });
        });
      }
      await authority.setPolicy(policy);
      const state = authority.folder.load();
      await enforce(authority, options, {
        facts: policyFacts(state),
        said: policyText(state),
        ...(moves && {
          elsewhere: "Give the broker's users what `plexus auth permissions` prints now.",
          next: "Start all processes again, with their new credentials.",
        }),
      });
    });
}

export function withPolicy(command: Command): Command {
  return command
    .addOption(
      new Option("--protection <level>", "of all messages; at first: signed").choices([
        "none",
        "signed",
        "confidential",
      ]),
    )
    .option(
      "--isolated <how>",
      "streams of its own for each agent: true, false or except:a,b; at first: true",
      isolationArgument,
    )
    .option("--clock-skew <duration>", "how far clocks may differ; at first: 30s", durationArgument)
    .option(
      "--unsigned-until <time>",
      "accept unsigned data stored before this time: now, never, or a time",
      untilArgument,
    )
    .option(
      "--max-file <size>",
      "what the account may store, with each replica: 48Gi, none, or auto for 80% of a cluster's room; at first: auto",
      maxFileArgument,
    );
}

export function policyFrom({
  protection,
  isolated,
  clockSkew,
  unsignedUntil,
  maxFile,
}: PolicyOptions): AuthorityPolicy {
  const skewMs = clockSkew === undefined ? undefined : toMs(clockSkew);
  return defined({ protection, isolated, skewMs, unsignedUntil, maxFile });
}

export function policyFacts({ trust, operator }: State) {
  const { mesh, isolated, skewMs, epochs, rules } = trust.directory;
  const { protection, scopes } = trust.policy;
  return {
    mesh,
    protection,
    scopes,
    isolated,
    skewMs,
    unsignedUntil: rules["*"]!.since,
    epoch: epochs.length - 1,
    ...defined({ maxFile: operator?.maxFile }),
  };
}

export function policyText(state: State): string {
  const { mesh, protection, scopes, isolated, skewMs, unsignedUntil, epoch } = policyFacts(state);
  const streams =
    typeof isolated === "object"
      ? `isolated except ${isolated.except.join(", ")}`
      : `${isolated ? "" : "not "}isolated`;
  return [
    `Mesh ${mesh}: protection ${protection}, ${streams}, clock skew ${skewMs / 1_000} s, epoch ${epoch}.`,
    ...Object.entries(scopes).map(
      ([scope, level]) => `The contract of ${scope} asks for ${level}.`,
    ),
    ...limitText(state),
    ...(unsignedUntil > 0
      ? [`What is stored before ${new Date(unsignedUntil).toISOString()} needs no signature.`]
      : []),
  ].join("\n");
}

function limitText({ operator }: State): string[] {
  if (operator?.maxFile === "auto")
    return ["In a cluster, the account may fill 80% of the brokers."];
  const bytes = operator?.maxFile;
  return typeof bytes === "number" ? [`The account may store ${formatBytes(bytes)}.`] : [];
}

function maxFileArgument(text: string): AuthorityPolicy["maxFile"] {
  const value = text === "auto" || text === "none" ? text : parseSize(text);
  if (value === undefined) throw new InvalidArgumentError("Use a size such as 48Gi, auto or none.");
  return value;
}

function endsIsolation(before: AuthorityPolicy["isolated"], now = before): boolean {
  if (before === false || now === true) return false;
  const shared = typeof before === "object" ? before.except : [];
  return !now || now.except.some((name) => !shared.includes(name));
}

function isolationArgument(text: string): AuthorityPolicy["isolated"] {
  if (text === "true" || text === "false") return text === "true";
  const names = /^except:(.+)$/.exec(text)?.[1];
  if (names === undefined)
    throw new InvalidArgumentError("Use true, false, or except:account,order.");
  return { except: names.split(",").map(nameArgument) };
}

function untilArgument(text: string): number {
  if (text === "never") return 0;
  return text === "now" ? Date.now() : timeArgument(text).time.getTime();
}
