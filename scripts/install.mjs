import { createHash } from "node:crypto";
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { root } from "./child.mjs";
import { npm } from "./npm.mjs";
import { say, seconds } from "./say.mjs";

const modules = join(root, "node_modules");
const stampFile = join(modules, ".plexus-setup.json");

/** Installs what package-lock.json says, if that was not done yet or did not end well. Never changes that file. */
export async function install() {
  // What was installed depends on the lock file and the platform.
  const wanted = createHash("sha256")
    .update(readFileSync(join(root, "package-lock.json")))
    .update(`${process.platform} ${process.arch}`)
    .digest("hex");
  const stamp = readStamp();
  if (stamp.installed !== wanted) {
    const startedMs = performance.now();
    if (stamp.installing) {
      say("the last installation was interrupted: starting over");
      rmSync(modules, { recursive: true, force: true, maxRetries: 3 });
    }
    say(
      stamp.installed
        ? "installing packages (package-lock.json changed)"
        : "installing packages (once, about half a minute)",
    );
    writeStamp({ installing: true });
    // Not `npm ci`: that refuses a lock file in which another platform's binaries could not be resolved.
    await npm(process.execPath, ["install", "--no-save"], process.env);
    writeStamp({ installed: wanted });
    say(`installed in ${seconds(startedMs)}`);
  }
}

function readStamp() {
  try {
    return JSON.parse(readFileSync(stampFile, "utf8"));
  } catch {
    return {};
  }
}

function writeStamp(stamp) {
  mkdirSync(modules, { recursive: true });
  writeFileSync(`${stampFile}.new`, JSON.stringify(stamp));
  renameSync(`${stampFile}.new`, stampFile);
}
