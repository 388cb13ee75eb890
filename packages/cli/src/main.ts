#!/usr/bin/env node
import module from "node:module";

const LEFT_OVER_MS = 250;

// Check the version before importing anything else: an old Node would fail on syntax, without saying what is wrong.
if (Number.parseInt(process.versions.node) < 26) {
  process.stderr.write(`plexus: needs Node.js 26 or newer; this is ${process.version}.\n`);
  process.exitCode = 1;
} else {
  module.enableCompileCache(); // halves the startup time
  const args = process.argv.slice(2);
  const { answerAtOnce } = await import("./overview.ts");
  process.exitCode =
    answerAtOnce(args) ?? (await (await import("./program.ts")).runCommandLine(args));
  // Force the exit once stdout is flushed, so that a slow reader gets all output. Everything is closed by now, except that the NATS client
  // leaks its socket to an address that accepts connections and never responds.
  process.stdout.write("", () => setTimeout(() => process.exit(), LEFT_OVER_MS).unref());
}
