import { toMs, withFacts } from "@plexus/core";
import { FILES, nameOf, type Authority, type Key } from "@plexus/ops";
import { Argument, type Command } from "commander";
import { nameArgument } from "../arguments/mesh-options.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { oneLine } from "../terminal/output.ts";
import { enforce, explained } from "./enforce.ts";
import { folderCommand, openAuthority, stewardOf, type AuthOptions } from "./options.ts";

interface RotateOptions extends AuthOptions {
  readonly retire?: true;
  readonly force?: true;
}

/** `plexus auth rotate` */
export function rotateCommand(): Command {
  return folderCommand("rotate", "add a new key beside the old one; then retire the old one")
    .addArgument(
      new Argument("<key>", "which one").choices([
        "principal",
        "role",
        "root",
        "epoch",
        "operator",
      ]),
    )
    .argument("[name]", "of the principal or role", nameArgument)
    .option("--retire", "end the old key, once no connection uses it; waits for 15s, or --timeout")
    .option("--force", "with --retire: cut off the processes that still use it")
    .addHelpText(
      "after",
      `
principal  its login and its signing key; the expiry stays
role       signs the logins of a role; its principals get new credentials
root       signs certificates and the key directory; all principals get new credentials
epoch      encrypts confidential messages; old ones are kept for what is stored
operator   signs the broker's accounts; servers restart after each of the two steps`,
    )
    .action(rotate);
}

async function rotate(
  kind: Key["kind"],
  name: string | undefined,
  options: RotateOptions,
): Promise<void> {
  const key = keyOf(kind, name);
  const { retire = false, force, timeout = "15s" } = options;
  if (force && (!retire || kind === "operator"))
    throw new UsageError("--force goes with --retire, and not with the operator's key.");
  const authority = openAuthority(options);
  try {
    await using steward = stewardOf(authority, options);
    await steward.push();
    if (retire && !force) await steward.untilUnused(key, toMs(timeout));
  } catch (error) {
    throw withFacts(explained(authority, error), { hints: ["No key has changed."] });
  }
  await (retire ? authority.retire(key) : authority.rotate(key));
  await enforce(authority, options, {
    facts: { [retire ? "retired" : "rotated"]: key },
    said: `${retire ? "Old keys retired" : "New key"}: ${nameOf(key)}.`,
    next: nextStep(authority, key, retire),
  });
}

function keyOf(kind: Key["kind"], name: string | undefined): Key {
  if (kind === "principal" || kind === "role") {
    if (name === undefined)
      throw new UsageError(`Name the ${kind}: plexus auth rotate ${kind} <name>.`);
    return { kind, name };
  }
  if (name !== undefined) throw new UsageError(`The ${kind} has no name: leave out ${name}.`);
  return { kind };
}

function nextStep({ folder }: Authority, key: Key, retired: boolean): string | undefined {
  const retire = `Then run \`plexus auth rotate ${nameOf(key)} --retire\`.`;
  if (key.kind === "epoch") return "Senders use it in 10 s.";
  if (key.kind !== "operator")
    return retired
      ? undefined
      : `Put the new files where the processes read them; they need no restart. ${retire}`;
  const restart = `Restart the servers, one after the other, with ${oneLine(folder.pathOf(FILES.config))}.`;
  return `${restart} ${retired ? "Until then, they trust the old key as well." : retire}`;
}
